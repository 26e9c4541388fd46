// A server's description of itself and its cluster: node.json in /etc/pgdba/CLUSTER, and the paths of its other files.
// It contains no secrets and is world-readable, so that `pgdba status` works for all users.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "base/error.h"
#include "base/host_port.h"
#include "deploy/server/role.h"
#include "wire/json_value.h"

namespace pgdba::deploy {

inline constexpr int kNodeFileFormat = 1;  // of node.json and the files beside it

// Fixed for all servers and clusters, which keeps firewall rules simple.
inline constexpr uint16_t kPostgresPort = 5432;
inline constexpr uint16_t kRestPort = 8008;
inline constexpr uint16_t kPoolerPort = 6432;
inline constexpr uint16_t kEtcdPort = 2379;
inline constexpr uint16_t kEtcdPeerPort = 2380;
inline constexpr uint16_t kJoinPort = 7432;

// Servers with etcd, and with the authority's key.
inline constexpr size_t kMostEtcd = 5;
inline constexpr size_t kMostAuthorities = 3;

inline constexpr int64_t kMaxConnections = 200;  // of a new cluster

struct Server {
  std::string name;
  std::string address;           // IPv4 or IPv6, that the others reach
  bool etcd = true;              // runs an etcd member
  bool authority = false;        // has the authority's key, and can therefore admit servers
  std::string certificate_ends;  // in UTC
  Role role = Role::data;
  std::string dns_name = {};  // for clients only (dns_names.h); empty: none
  [[nodiscard]] const std::string& client_host() const { return dns_name.empty() ? address : dns_name; }
  [[nodiscard]] bool has_data() const { return role == Role::data; }
  bool operator==(const Server&) const = default;
};

struct NodeFile {
  std::string cluster;
  Server self;
  std::vector<Server> servers;  // all that were known last, this one among them; sorted by name
  std::string bin_dir;          // PostgreSQL's programs
  int pg_major = 0;
  std::string etcd_program;                    // empty where there is none
  std::string data_dir;                        // of an adopted server; empty: in state()
  std::map<std::string, std::string> adopted;  // the adopted server's settings; known only during creation
  wire::JsonValue tuning = {};                 // the initial settings; known only while the cluster is created
  std::vector<Server> poolers = {};            // pooler hosts, which are not in `servers`
  bool retry_transactions = false;             // the default of transaction_recovery, fixed when the cluster is created
  bool current_reads = false;                  // NAME_ro has max_staleness=auto; also fixed then
  wire::JsonValue initial_config = {};         // of a second site; known only while it is created
  bool operator==(const NodeFile&) const = default;

  [[nodiscard]] std::string directory() const;  // /etc/pgdba/CLUSTER
  [[nodiscard]] std::string state() const;      // /var/lib/pgdba/CLUSTER
  [[nodiscard]] std::string in_directory(const char* name) const { return directory() + "/" + name; }
  [[nodiscard]] std::string in_state(const char* name) const { return state() + "/" + name; }
  [[nodiscard]] std::string data() const { return data_dir.empty() ? in_state("data") : data_dir; }
  // If so, the agent's unit can read home directories, and write to the parent of the data directory.
  [[nodiscard]] bool data_in_home() const { return data_dir.starts_with("/home/"); }
  [[nodiscard]] std::string authority_certificate() const { return in_directory("ca.crt"); }
  [[nodiscard]] std::string authority_key() const { return in_directory("ca.key"); }
  [[nodiscard]] std::string certificate() const { return in_directory("server.crt"); }
  [[nodiscard]] std::string key() const { return in_directory("server.key"); }
  [[nodiscard]] std::string yaml() const { return in_directory("patroni.yml"); }
  [[nodiscard]] std::string pooler_ini() const { return in_directory("pooler.ini"); }
  [[nodiscard]] std::string etcd_yaml() const { return in_directory("etcd.yml"); }
  [[nodiscard]] std::string passfile() const { return in_directory("pgpass"); }
  [[nodiscard]] std::string tokens() const { return in_directory("tokens.json"); }
  [[nodiscard]] std::string supervised() const { return in_state("supervised"); }
  [[nodiscard]] std::vector<std::string> etcd_urls() const;            // of all servers that have etcd, this one first
  [[nodiscard]] std::map<std::string, std::string> dns_names() const;  // of the servers that have one, by address
};

inline constexpr const char* kSettingsRoot = "/etc/pgdba";
inline constexpr const char* kStateRoot = "/var/lib/pgdba";

// "https://10.0.0.1:2379", with brackets around an IPv6 address.
std::string https(const std::string& address, uint16_t port);

std::string format_node_file(const NodeFile& node);
Result<NodeFile> parse_node_file(std::string_view text, const std::string& path);
Result<NodeFile> read_node_file(const std::string& cluster);
// Takes over the programs that a major upgrade has selected. Returns whether that changed anything.
bool follow_upgrade(NodeFile& node);
Result<void> write_node_file(const NodeFile& node);
std::vector<std::string> clusters_here();  // names of those that this server belongs to

// A server's entry below /pgdba/CLUSTER/servers/ in etcd.
std::string format_server(const Server& server);
wire::JsonValue json_of(const Server& server);
Server server_of(const wire::JsonValue& value);
wire::JsonValue json_of(const std::vector<Server>& servers);
std::vector<Server> servers_of(const wire::JsonValue& list);
Result<Server> parse_server(std::string_view text);

}  // namespace pgdba::deploy
