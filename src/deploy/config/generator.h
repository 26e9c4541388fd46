// Generates patroni.yml and the pooler's ini file. The structures hold what differs between deployments.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "base/secret.h"
#include "wire/json_value.h"

namespace pgdba::deploy {

inline constexpr const char* kInitdbLocale = "C.UTF-8";

struct HbaRule {
  std::string type, database, user;
  std::string address = {};  // empty for the type "local"
  std::string method = "scram-sha-256";
};

struct CommonConfig {
  struct Tls {
    std::string ca, certificate, key;
  };
  std::string header;  // the first comment; the agent recognizes `up` and `node` clusters by it
  std::string scope;
  std::vector<std::string> etcd_hosts;  // host:port
  std::optional<Tls> tls = {};
  std::optional<Tls> etcd_tls = {};  // instead of `tls`, if only etcd uses TLS
};

struct BootstrapConfig {
  int64_t ttl = 10;
  bool replica_lease = false;  // with the default failure_timeout
  wire::JsonValue synchronous_mode = "quorum";
  wire::JsonValue::Object parameters;  // stored in etcd; they override the common ones
  wire::JsonValue tuning;              // a tuning_patch(), or null
  wire::JsonValue dcs;                 // unless null, it replaces all of the above
  bool adopts = false;                 // the data directory exists, with its own settings
  std::optional<int64_t> delay;
  std::string post_bootstrap;
};

// Empty strings are omitted from the file.
struct PatroniConfig {
  struct Login {
    std::string user;
    Secret password = {};
  };
  std::string name, log_level = "INFO", log_dir;
  std::string rest_listen, rest_address, postgres_listen, postgres_address;
  std::string data_dir, bin_dir, socket_dir, pgpass;
  Login superuser, replication, rewind, rest;
  bool create_tablespace = true;
  wire::JsonValue local_parameters;  // they override the parameters in etcd
  std::vector<HbaRule> pg_hba;
  std::optional<BootstrapConfig> bootstrap;  // without it, the member never runs initdb
};

struct PoolerIniConfig {
  std::string listen_addr, http_listen, pool_mode = "transaction";
  int64_t listen_port = 6432, default_pool_size = 20, max_client_conn = 1000;
  std::string auth_file, auth_seed_file, failover_hold_timeout, include;
  bool superuser_lookup = false;  // for Patroni clusters, which lack the pooler's role and lookup function
  std::string cluster_agents;     // replaces etcd
  std::string transaction_recovery;
  std::string max_staleness;  // of NAME_ro
};

wire::JsonValue initial_dynamic_config(const BootstrapConfig& config);
std::string generate_patroni_yaml(const CommonConfig& common, const PatroniConfig& config);
std::string generate_pooler_ini(const CommonConfig& common, const PoolerIniConfig& config);

}  // namespace pgdba::deploy
