#include "conf/pooler_checks.h"

#include <fmt/format.h>

#include <utility>

#include "conf/pooler_ldap.h"
#include "conf/pooler_rules.h"
#include "conf/pooler_values.h"

namespace pgdba::conf {

namespace {

bool follows_cluster(const PoolerSettings& settings) {
  return settings.reads_cluster_keys() || !settings.cluster_api.addresses.empty();
}

void check_authentication(const PoolerConfig& config, std::vector<Contradiction>& out) {
  const PoolerSettings& settings = config.settings;
  if (settings.auth_type == AuthType::any) {
    for (const DatabaseEntry& entry : config.databases) {
      if (entry.user) continue;
      out.push_back({"auth_type",
                     fmt::format("auth_type=any needs a user= in each entry of [databases], and \"{}\" has none: this method "
                                 "ignores the client's user name",
                                 shown(entry.name)),
                     true, entry.name});
      break;
    }
  }
  if (settings.auth_type == AuthType::hba && settings.auth_hba_file.empty()) {
    out.push_back({"auth_type", "auth_type=hba needs auth_hba_file"});
  }
  if (settings.auth_type == AuthType::ldap) {
    if (auto options = parse_ldap_options(settings.auth_ldap_options); !options) {
      out.push_back({"auth_ldap_options", "auth_type=ldap needs auth_ldap_options: " + options.error().text});
    }
  }
  if (!settings.auth_dbname.empty() && find_database(config, settings.auth_dbname) == nullptr &&
      find_template(config) == nullptr) {
    out.push_back({"auth_dbname",
                   fmt::format("authentication database \"{}\" is not configured: users not in auth_file cannot log in",
                               shown(settings.auth_dbname)),
                   false});
  }
}

void check_databases(const PoolerConfig& config, std::vector<Contradiction>& out) {
  const bool cluster = follows_cluster(config.settings);
  bool said = false;  // one sentence of a kind is enough
  for (const DatabaseEntry& entry : config.databases) {
    if (entry.auth_dbname == "pgbouncer") {  // PgBouncer takes it, too, and refuses whoever needs it
      out.push_back({"",
                     fmt::format("the auth_dbname of database \"{}\" is the console, which has no passwords: users not in "
                                 "auth_file cannot log in",
                                 shown(entry.name)),
                     false, entry.name});
    } else if (entry.auth_dbname && find_database(config, *entry.auth_dbname) == nullptr && find_template(config) == nullptr) {
      out.push_back({"",
                     fmt::format("authentication database \"{}\" of database \"{}\" is not configured",
                                 shown(*entry.auth_dbname), shown(entry.name)),
                     false, entry.name});
    }
    if (entry.role && !cluster && !std::exchange(said, true)) {
      out.push_back({"",
                     fmt::format("database \"{}\" has a role=, but neither cluster_dcs nor cluster_api is set",
                                 shown(entry.name)),
                     true, entry.name});
    }
    if (entry.role && !entry.hosts.empty()) {
      out.push_back({"",
                     fmt::format("database \"{}\" has a role= and a host=: the role determines the host, so host= is ignored",
                                 shown(entry.name)),
                     false, entry.name});
    }
  }
}

void check_recovery(const PoolerConfig& config, std::vector<Contradiction>& out) {
  for (const DatabaseEntry& entry : config.databases) {
    if (entry.transaction_recovery.value_or(config.settings.transaction_recovery) == TransactionRecovery::off) continue;
    const std::string_view conflict = recovery_conflict(config, entry);
    if (conflict.empty()) continue;
    out.push_back({"",
                   fmt::format("transaction_recovery has no effect on database \"{}\" with {}: change that setting, or set transaction_recovery to off",
                               shown(entry.name), conflict),
                   false, entry.name});
  }
}

void check_cluster(const PoolerSettings& settings, std::vector<Contradiction>& out) {
  if (!settings.cluster_dcs.addresses.empty() && settings.cluster_scope.empty()) {
    out.push_back({"cluster_dcs", "cluster_dcs needs cluster_scope, the name of the cluster"});
  }
  if (settings.cluster_dcs.addresses.empty() && !settings.cluster_scope.empty()) {
    out.push_back({"cluster_scope", "cluster_scope has no effect without cluster_dcs", false});
  }
  if (!settings.cluster_dcs.addresses.empty() && !settings.cluster_api.addresses.empty()) {
    out.push_back({"cluster_api", "cluster_dcs and cluster_api are mutually exclusive: set only one"});
  }
  if (!settings.cluster_agents.addresses.empty() && (!settings.cluster_dcs.addresses.empty() || !settings.cluster_api.addresses.empty())) {
    out.push_back({"cluster_agents", "cluster_agents cannot be combined with cluster_dcs or cluster_api: set only one"});
  }
  // Agents at https:// are checked with the same authorities.
  if (!settings.cluster_dcs_ca_file.empty() && !settings.cluster_dcs.tls && !settings.cluster_api.tls && !settings.cluster_agents.tls) {
    out.push_back({"cluster_dcs_ca_file", "cluster_dcs_ca_file has no effect: cluster_dcs is not etcds://", false});
  }
  if (!settings.cluster_dcs_cert_file.empty() && !settings.cluster_dcs.tls) {
    out.push_back({"cluster_dcs_cert_file", "cluster_dcs_cert_file has no effect: cluster_dcs is not etcds://", false});
  }
}

// PgBouncer starts with such a file, so this is no error.
void check_sizes(const PoolerSettings& settings, std::vector<Contradiction>& out) {
  for (const auto& [name, size] : {std::pair{"default_pool_size", settings.default_pool_size},
                                   {"max_db_connections", settings.max_db_connections},
                                   {"max_user_connections", settings.max_user_connections}}) {
    if (size < 0) out.push_back({name, fmt::format("{} is negative and is treated as 0 (unlimited)", name), false});
  }
}

}  // namespace

std::vector<Contradiction> check_pooler(const PoolerConfig& config) {
  const PoolerSettings& settings = config.settings;
  std::vector<Contradiction> out;
  check_authentication(config, out);
  check_databases(config, out);
  check_recovery(config, out);
  check_cluster(settings, out);
  check_sizes(settings, out);
  if (settings.client_tls_sslmode != SslMode::disable &&
      (settings.client_tls_key_file.empty() || settings.client_tls_cert_file.empty())) {
    out.push_back({"client_tls_sslmode", "client_tls_sslmode needs client_tls_key_file and client_tls_cert_file"});
  }
  return out;
}

std::vector<std::string> settle_reload(const PoolerConfig& running, PoolerConfig& fresh) {
  std::vector<std::string> kept;
  const bool cluster = follows_cluster(running.settings);  // which no reload changes
  std::erase_if(fresh.databases, [&](DatabaseEntry& entry) {
    const DatabaseEntry* before = entry.is_template() ? find_template(running) : find_database(running, entry.name);
    const std::string& place = fresh.places[entry.name];
    if (entry.role && !cluster) {
      kept.push_back(fmt::format("database \"{}\" has a role=, but this process does not follow a cluster: {} until the pooler is restarted ({})",
                                 shown(entry.name), before != nullptr ? "the entry remains unchanged" : "the database is unavailable", place));
      if (before != nullptr) entry = *before;
      return before == nullptr;
    }
    if (before != nullptr && before->user && !entry.user) {
      kept.push_back(fmt::format("the user= of database \"{}\" cannot be removed while running, because its clients are connected under "
                                 "that name: it remains in effect until restart ({})",
                                 shown(entry.name), place));
      entry.user = before->user;
      if (!entry.password) entry.password = before->password;
    }
    return false;
  });
  return kept;
}

}  // namespace pgdba::conf
