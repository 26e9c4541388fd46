// The commands of `pgdba node`, one server of a cluster that spans several.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "deploy/context.h"
#include "deploy/etcd_quorum.h"

namespace pgdba::deploy {

class Deployment;

struct NodeOptions {
  std::string cluster;  // may be left out where the server belongs to one only
  std::string name;     // of this server; empty: its host name
  std::string address;  // an IP address or a DNS name; empty: detected
  std::string pg_bin_dir;
  std::string data_dir;  // create: the data directory to adopt; empty: run initdb
  std::string token;     // join; create: of the first site
  std::string server;    // leave, replace: another server, which has failed
  int servers = 1;       // token: so many may join with it
  double timeout_s = 90;
  bool allow_collation_mismatch = false;   // join
  bool delete_data = false;                // reset
  bool separate = false;                   // reset
  bool require_tls = false;                // create
  std::string role = "data";               // join, token
  bool standby = false;                    // token: for a second site
  std::vector<std::string> service_names;  // create, service-name
};

struct ServerSetup {
  bool changed = false;      // false in a dry run, and if the server was already set up
  std::string join_command;  // for other servers; empty if no token was issued
};
Outcome<ServerSetup> node_create(Context& context, const NodeOptions& options);
Outcome<ServerSetup> node_join(Context& context, const NodeOptions& options);

Done node_start(Context& context, const NodeOptions& options);
Done node_leave(Context& context, const NodeOptions& options);
Done node_set_address(Context& context, const NodeOptions& options);
Done node_rebuild_etcd(Context& context, const NodeOptions& options);
Done node_reset(Context& context, const NodeOptions& options);

// The cluster of this server, even if another cluster is registered under the same name.
Outcome<std::shared_ptr<Deployment>> find_server_deployment(const NodeOptions& options);

// These return the command with which other servers join. It is empty if no token was issued.
Outcome<std::string> node_token(Context& context, const NodeOptions& options);
Outcome<std::string> node_recover(Context& context, const NodeOptions& options);
Outcome<std::string> node_replace(Context& context, const NodeOptions& options);

struct ServerList {
  struct Entry {
    std::string name, address, postgresql;
    std::optional<std::string> etcd;  // "voter", "learner" or "none"; unset if etcd could not be queried
    bool authority = false;
    std::string certificate_ends;
    std::string role;
    std::optional<std::string> dns_name;
  };
  std::string cluster;
  std::vector<Entry> servers;
  EtcdQuorum quorum;
};
Outcome<ServerList> list_servers(Context& context, const NodeOptions& options);

struct ServerStatus {
  std::string cluster, name, address, settings_dir, state_dir;
  std::optional<std::string> etcd;
  bool authority = false;
  std::optional<WallTime> certificate_ends, authority_ends;
  bool unfinished = false;  // `create` or `join` was interrupted
  EtcdQuorum quorum;
  std::string role;
  std::optional<std::string> dns_name;
};
Outcome<ServerStatus> server_status(Context& context, const NodeOptions& options);

}  // namespace pgdba::deploy
