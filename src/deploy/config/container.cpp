#include "deploy/config/container.h"

#include <cstdlib>
#include <iostream>

#include "base/text.h"
#include "deploy/config/generator.h"

namespace pgdba::deploy {
namespace {

struct ContainerEnvironment {
  std::string error;  // the first one

  std::string text(const char* name) {
    const char* value = std::getenv(name);
    if (value == nullptr && error.empty()) error = fmt::format("{} is not set", name);
    return value != nullptr ? value : "";
  }
  int64_t number(const char* name) {
    const auto value = parse_int(text(name));
    if (!value && error.empty()) error = fmt::format("{} is not a number", name);
    return value.value_or(0);
  }
};

PatroniConfig container_patroni_config(ContainerEnvironment& env) {
  PatroniConfig config;
  config.name = env.text("NODE_NAME");
  config.log_level = env.text("LOG_LEVEL");
  config.rest_listen = "0.0.0.0:8008";
  config.rest_address = config.name + ":8008";
  config.postgres_listen = "*:5432";
  config.postgres_address = config.name + ":5432";
  config.data_dir = "/var/lib/postgresql/data";
  config.bin_dir = env.text("PG_BIN");
  config.socket_dir = "/run/postgresql";
  config.superuser = config.rewind = {"postgres"};  // existing volumes have no separate role for pg_rewind
  config.replication = {"replicator"};
  config.create_tablespace = env.text("CREATE_TABLESPACE") == "true";
  // samenet covers the other containers and, through the published ports, the host.
  config.pg_hba = {{"local", "all", "all"},
                   {"host", "all", "all", "127.0.0.1/32"},
                   {"host", "all", "all", "samenet"},
                   {"host", "replication", "replicator", "samenet"}};
  auto& bootstrap = config.bootstrap.emplace();
  bootstrap.ttl = env.number("TTL");
  bootstrap.replica_lease = env.text("SYNCHRONOUS_MODE") != "off";
  bootstrap.delay = env.number("BOOTSTRAP_DELAY");
  bootstrap.post_bootstrap = config.bin_dir + "/psql -Xq -v ON_ERROR_STOP=1 -f /run/pgdba/pooler.sql";
  if (const std::string mode = env.text("SYNCHRONOUS_MODE"); mode != "quorum")
    bootstrap.synchronous_mode = mode == "on";
  bootstrap.parameters = {{"max_connections", env.number("MAX_CONNECTIONS")},
                          {"shared_buffers", env.text("SHARED_BUFFERS")},
                          {"max_wal_senders", 10},
                          {"max_replication_slots", 10},
                          {"wal_keep_size", "128MB"},
                          {"max_slot_wal_keep_size", "4GB"}};
  return config;
}

PoolerIniConfig container_pooler_config(ContainerEnvironment& env) {
  PoolerIniConfig config;
  config.listen_addr = "0.0.0.0";
  config.http_listen = "0.0.0.0:9127";
  config.pool_mode = env.text("POOL_MODE");
  config.default_pool_size = env.number("DEFAULT_POOL_SIZE");
  config.max_client_conn = env.number("MAX_CLIENT_CONN");
  config.auth_file = "/run/pgdba/userlist.txt";
  config.superuser_lookup = env.text("AUTH_USER") == "postgres";
  config.failover_hold_timeout = env.text("FAILOVER_HOLD_TIMEOUT");
  if (const char* mode = std::getenv("TRANSACTION_RECOVERY")) config.transaction_recovery = mode;
  if (const char* staleness = std::getenv("MAX_STALENESS")) config.max_staleness = staleness;
  return config;
}

}  // namespace

int container_config_main(std::string_view file) {
  ContainerEnvironment env;
  const CommonConfig common{"Written at each start of the container.", env.text("SCOPE"),
                            split(env.text("ETCD_HOSTS"), ',')};
  std::string text;
  if (file == "patroni.yml") text = generate_patroni_yaml(common, container_patroni_config(env));
  if (file == "pooler.ini") text = generate_pooler_ini(common, container_pooler_config(env));
  if (text.empty()) env.error = "expected patroni.yml or pooler.ini";
  if (env.error.empty() && std::cout << text << std::flush) return 0;
  fmt::print(stderr, "pgdba: could not generate {}: {}\n", file, env.error.empty() ? "write failed" : env.error);
  return env.error.empty() ? 1 : 78;  // EX_CONFIG, as in the entrypoint
}

}  // namespace pgdba::deploy
