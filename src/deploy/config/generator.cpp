#include "deploy/config/generator.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "wire/access_settings.h"
#include "wire/strict_default.h"
#include "wire/tuning_record.h"

namespace pgdba::deploy {
namespace {

using wire::JsonValue;

// Omits null values and empty strings. The result is null if no entry remains.
JsonValue yaml_map(std::initializer_list<std::pair<std::string_view, JsonValue>> entries) {
  JsonValue out;
  for (const auto& [key, value] : entries) {
    if (!value.is_null() && value != JsonValue("")) out.set(key, value);
  }
  return out;
}

JsonValue login_section(const PatroniConfig::Login& login, const std::optional<CommonConfig::Tls>& tls = {}) {
  JsonValue out = yaml_map({{"username", login.user}, {"password", login.password.reveal()}});
  // The CA signs only this cluster's certificates, and older versions of libpq cannot verify IP addresses.
  if (tls) out.set("sslmode", "verify-ca").set("sslrootcert", tls->ca);
  return out;
}

JsonValue bootstrap_section(const BootstrapConfig& config) {
  if (!config.dcs.is_null()) return yaml_map({{"dcs", config.dcs}, {"delay", config.delay}});
  const JsonValue dcs = initial_dynamic_config(config);
  JsonValue initdb;
  initdb.add(yaml_map({{"encoding", "UTF8"}})).add(yaml_map({{"locale", kInitdbLocale}}));
  initdb.add(yaml_map({{"auth-host", "scram-sha-256"}})).add(yaml_map({{"auth-local", "scram-sha-256"}}));
  initdb.add("data-checksums");
  return yaml_map(
      {{"dcs", dcs}, {"initdb", initdb}, {"delay", config.delay}, {"post_bootstrap", config.post_bootstrap}});
}

JsonValue postgresql_section(const PatroniConfig& config, const std::optional<CommonConfig::Tls>& tls) {
  JsonValue parameters = config.local_parameters, pg_hba;
  parameters.set("unix_socket_directories", config.socket_dir).set("unix_socket_permissions", "0700");
  if (tls) {
    parameters.set("ssl", "on").set("ssl_min_protocol_version", "TLSv1.2");
    parameters.set("ssl_cert_file", tls->certificate).set("ssl_key_file", tls->key).set("ssl_ca_file", tls->ca);
  }
  for (const auto& [type, database, user, address, method] : config.pg_hba)
    pg_hba.add(fmt::format("{} {} {} {}{}", type, database, user, address.empty() ? "" : address + " ", method));
  return yaml_map({{"listen", config.postgres_listen},
                   {"connect_address", config.postgres_address},
                   {"data_dir", config.data_dir},
                   {"bin_dir", config.bin_dir},
                   {"pgpass", config.pgpass},
                   {"use_unix_socket", true},
                   {"create_tablespace", config.create_tablespace},
                   {"authentication", yaml_map({{"superuser", login_section(config.superuser, tls)},
                                                {"replication", login_section(config.replication, tls)},
                                                {"rewind", login_section(config.rewind, tls)}})},
                   {"parameters", parameters},
                   {"pg_hba", pg_hba},
                   {"basebackup", JsonValue().add(yaml_map({{"checkpoint", "fast"}}))},
                   {"remove_data_directory_on_rewind_failure", true},
                   {"remove_data_directory_on_diverged_timelines", true}});
}

}  // namespace

JsonValue initial_dynamic_config(const BootstrapConfig& config) {
  JsonValue parameters, dcs;
  parameters.set("wal_level", "replica").set("wal_log_hints", "on").set("hot_standby", "on");
  parameters.set("password_encryption", "scram-sha-256");
  parameters.set("log_timezone", "UTC").set("log_line_prefix", "%m [%p] %q%u@%d ").set("log_checkpoints", "on");
  // The RPM packages of PostgreSQL enable it, and `pgdba logs` does not show its files.
  if (!config.adopts) parameters.set("logging_collector", "off");
  for (const auto& [name, value] : config.parameters) parameters.set(name, value);
  if (const auto* tuned = config.tuning["postgresql"]["parameters"].as_object()) {
    for (const auto& [name, value] : *tuned) parameters.set(name, value);
  }
  const int64_t interval = std::max<int64_t>(config.ttl / 3, 1);
  dcs.set("ttl", config.ttl).set("loop_wait", interval).set("retry_timeout", interval);
  if (config.replica_lease) dcs.set("failure_timeout", 1.5).set("sole_standby_timeout", 3);
  dcs.set("maximum_lag_on_failover", 1048576);
  dcs.set("synchronous_mode", config.synchronous_mode).set("synchronous_node_count", 1);
  dcs.set(wire::kStrictKey, wire::strict_default_section());
  dcs.set(wire::kAccessKey, yaml_map({{"pg_hba", true}, {"config_login", true}}));
  dcs.set("postgresql", yaml_map({{"use_pg_rewind", true}, {"use_slots", true}, {"parameters", parameters}}));
  if (const JsonValue& computed = config.tuning[wire::kTuningKey]; !computed.is_null())
    dcs.set(wire::kTuningKey, computed);
  return dcs;
}

std::string generate_patroni_yaml(const CommonConfig& common, const PatroniConfig& config) {
  JsonValue log, restapi, etcd3, ctl, yaml;
  log.set("level", config.log_level);
  if (!config.log_dir.empty()) log.set("dir", config.log_dir).set("file_num", 2).set("file_size", 4 * 1024 * 1024);
  restapi.set("listen", config.rest_listen).set("connect_address", config.rest_address);
  if (!config.rest.user.empty()) {
    for (JsonValue* section : {&restapi, &ctl}) section->set("authentication", login_section(config.rest));
  }
  etcd3.set("hosts", JsonValue::List(common.etcd_hosts.begin(), common.etcd_hosts.end()));
  if (const auto& tls = common.tls) {
    restapi.set("certfile", tls->certificate).set("keyfile", tls->key).set("cafile", tls->ca);
    ctl.set("cacert", tls->ca);
  }
  if (const auto& tls = common.tls ? common.tls : common.etcd_tls)
    etcd3.set("protocol", "https").set("cacert", tls->ca).set("cert", tls->certificate).set("key", tls->key);
  yaml.set("scope", common.scope).set("namespace", "/service").set("name", config.name);
  yaml.set("log", log).set("restapi", restapi).set("etcd3", etcd3);
  if (config.bootstrap) yaml.set("bootstrap", bootstrap_section(*config.bootstrap));
  yaml.set("postgresql", postgresql_section(config, common.tls));
  if (!ctl.is_null()) yaml.set("ctl", ctl);
  yaml.set("watchdog", yaml_map({{"mode", "off"}}));
  return fmt::format("# {} Patroni reads this file as well.\n{}", common.header, wire::format_yaml_value(yaml));
}

std::string generate_pooler_ini(const CommonConfig& common, const PoolerIniConfig& config) {
  std::string out = "; " + common.header;
  const auto set = [&out](std::string_view key, const auto& value) {
    if (const std::string text = fmt::to_string(value); !text.empty()) out += fmt::format("{} = {}\n", key, text);
  };
  if (!config.include.empty()) out += fmt::format(" Put your changes in {}.", config.include);
  out += R"(
; PgBouncer settings. "role", "max_lag", "max_staleness" and settings that begin with "cluster" or "failover" are pgdba extensions.
[databases]
; Routes every database to the current primary. Transactions wait while there is no primary.
* = role=primary
; NAME_ro routes to database NAME on a replica within max_lag and max_staleness, or on the primary if there is none.
; A database whose real name ends in _ro matches the entry above.
*_ro = role=replica max_lag=16MB)";
  if (!config.max_staleness.empty()) out += " max_staleness=" + config.max_staleness;
  out += "\n\n[pgbouncer]\nunix_socket_dir =\n";
  set("listen_addr", config.listen_addr);
  set("listen_port", config.listen_port);
  set("http_listen", config.http_listen);
  set("pool_mode", config.pool_mode);
  set("default_pool_size", config.default_pool_size);
  set("max_client_conn", config.max_client_conn);
  set("max_prepared_statements", 200);
  if (config.pool_mode != "session") set("transaction_recovery", config.transaction_recovery);
  set("query_wait_timeout", 120);
  out += "\n; Clients log in with their PostgreSQL passwords, which auth_user looks up in auth_dbname.\n";
  set("auth_type", "scram-sha-256");
  set("auth_file", config.auth_file);
  set("auth_seed_file", config.auth_seed_file);
  set("auth_user", config.superuser_lookup ? "postgres" : "pgdba_pooler");
  set("auth_dbname", "postgres");
  if (!config.superuser_lookup) set("auth_query", "SELECT uname, phash FROM pgdba.user_lookup($1)");
  set("admin_users", "postgres");
  const bool uses_etcd = config.cluster_agents.empty();
  out += fmt::format("\n; Leader discovery through {}. A planned switchover waits for this pooler's transactions.\n",
                     uses_etcd ? "etcd" : "the agents");
  set("cluster_agents", config.cluster_agents);
  if (uses_etcd)
    set("cluster_dcs", (common.tls || common.etcd_tls ? "etcds://" : "etcd://") + join(common.etcd_hosts, ","));
  if (const auto& tls = common.etcd_tls) {
    set("cluster_dcs_ca_file", tls->ca);
    set("cluster_dcs_cert_file", tls->certificate);
    set("cluster_dcs_key_file", tls->key);
  }
  if (uses_etcd) set("cluster_scope", common.scope);
  set("failover_hold_timeout", config.failover_hold_timeout);
  if (const auto& tls = common.tls) {
    out += "\n; TLS is offered to clients; `require` instead of `prefer` rejects clients without TLS.\n";
    set("client_tls_sslmode", "prefer");
    set("server_tls_sslmode", "verify-ca");
    for (const char* key : {"server_tls_ca_file", "cluster_dcs_ca_file"}) set(key, tls->ca);
    set("client_tls_cert_file", tls->certificate);
    if (uses_etcd) set("cluster_dcs_cert_file", tls->certificate);
    set("client_tls_key_file", tls->key);
    if (uses_etcd) set("cluster_dcs_key_file", tls->key);
  }
  return config.include.empty() ? out : fmt::format("{}\n%include {}\n", out, config.include);
}

}  // namespace pgdba::deploy
