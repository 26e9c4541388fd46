#include "conf/patroni_keys.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <vector>

#include "base/text.h"
#include "conf/effective.h"
#include "conf/pooler_cluster_settings.h"
#include "model/postgres_settings.h"

namespace pgdba::conf {

namespace {

constexpr auto File = PatroniKey::Place::file, Cluster = PatroniKey::Place::cluster, Both = PatroniKey::Place::both;
constexpr auto Works = PatroniKey::Effect::works, None = PatroniKey::Effect::none;

constexpr auto kKeys = std::to_array<PatroniKey>({
    {"ttl", Cluster, Works, "also below 20 s, down to 2 s, while no member runs Patroni"},
    {"loop_wait", Cluster, Works, ""},
    {"retry_timeout", Cluster, Works, ""},
    {"maximum_lag_on_failover", Cluster, Works, ""},
    {"maximum_lag_on_syncnode", Cluster, Works,
     "the last synchronous standby is dropped only after it has lagged for ttl"},
    {"max_timelines_history", Cluster, Works, ""},
    {"primary_start_timeout", Cluster, Works, "also as master_start_timeout"},
    {"master_start_timeout", Cluster, Works, "the former name"},
    {"primary_stop_timeout", Cluster, Works, "shortens the built-in limits: 3 s, or 60 s for a restart"},
    {"master_stop_timeout", Cluster, Works, "the former name"},
    {"synchronous_mode", Cluster, Works, ""},
    {"synchronous_mode_strict", Cluster, Works, ""},
    {"synchronous_node_count", Cluster, Works, ""},
    {"failsafe_mode", Cluster, Works, "see [failsafe mode](etcd.md#failsafe-mode)"},
    {"failure_timeout", Cluster, Works, "pgdba extension: the replicas replace a primary that is silent for this long"},
    {"sole_standby_timeout", Cluster, Works,
     "pgdba extension: with two data servers, the primary commits alone after the other has been silent for this long"},
    {"synchronous_subscriptions", Cluster, Works,
     "pgdba extension: false leaves the synchronous_commit of [subscriptions](slots.md#subscriptions) unchanged"},
    {"pause", Cluster, Works, ""},
    {"check_timeline", Cluster, Works,
     "for asynchronous mode; synchronous elections always preserve acknowledged writes"},
    {"primary_race_backoff", Cluster, Works, "applies while the leader key is missing"},
    {"member_slots_ttl", Cluster, Works, ""},
    {"slots", Cluster, Works, ""},
    {"permanent_slots", Cluster, Works, "the former name of slots"},
    {"permanent_replication_slots", Cluster, Works, "the former name of slots"},
    {"ignore_slots", Cluster, Works, ""},
    {"standby_cluster", Cluster, Works, "see [standby clusters](standby-cluster.md)"},
    {"postgresql.parameters", Both, Works, "in a member's file, only parameters that can differ between members"},
    {"postgresql.pg_hba", Both, Works,
     "a hand-written file's list overrides the cluster's; for generated files, see [access "
     "rules](security.md#access-rules)"},
    {"postgresql.pg_ident", Both, Works, "the file's list overrides the cluster's"},
    {"postgresql.use_pg_rewind", Both, Works, ""},
    {"postgresql.use_slots", Cluster, Works, ""},
    {"postgresql.clone_on_missing_wal", Cluster, Works,
     "pgdba extension: a member may clone itself again when no other member has the WAL that it needs"},
    {"pooler", Cluster, Works, "pgdba extension: [settings of all poolers](configuration.md#pooler-settings)"},
    {"pgdba_tuning", Cluster, Works, "pgdba extension: the values that [automatic sizing](tuning.md) computed"},
    {"pgdba_access", Cluster, Works,
     "pgdba extension: [access rules](security.md#access-rules), TLS and `config_login`"},
    {"pgdba_strict", Cluster, Works, "pgdba extension: the default of [strict mode](configuration.md#strict-mode)"},
    {"pgdba_site", Cluster, Works, "pgdba extension: the link to a [second site](second-site.md)"},
    {"pgdba_backup", Cluster, Works, "pgdba extension: `pgdba backup enable` writes it"},
    {"scope", File, Works, ""},
    {"name", File, Works, ""},
    {"namespace", File, Works, ""},
    {"thread_pool_size", File, None, "there is no thread pool to size"},
    {"thread_stack_size", File, None, "it sizes Python threads"},
    {"restapi.listen", File, Works, ""},
    {"restapi.connect_address", File, Works, ""},
    {"restapi.authentication", File, Works, ""},
    {"restapi.certfile", File, Works, ""},
    {"restapi.keyfile", File, Works, ""},
    {"restapi.keyfile_password", File, Works, ""},
    {"restapi.cafile", File, Works, ""},
    {"restapi.ciphers", File, Works, ""},
    {"restapi.verify_client", File, Works, ""},
    {"restapi.allowlist", File, Works, ""},
    {"restapi.allowlist_include_members", File, Works, ""},
    {"restapi.http_extra_headers", File, Works, ""},
    {"restapi.https_extra_headers", File, Works, ""},
    {"restapi.server_tokens", File, Works, ""},
    {"restapi.request_queue_size", File, Works, "always 1024"},
    {"restapi.thread_pool_size", File, None, "there is no thread pool to size"},
    {"etcd3.host", File, Works, ""},
    {"etcd3.hosts", File, Works, ""},
    {"etcd3.url", File, Works, ""},
    {"etcd3.proxy", File, Works, ""},
    {"etcd3.use_proxies", File, Works, ""},
    {"etcd3.protocol", File, Works, ""},
    {"etcd3.username", File, Works, ""},
    {"etcd3.password", File, Works, ""},
    {"etcd3.cacert", File, Works, ""},
    {"etcd3.cert", File, Works, ""},
    {"etcd3.key", File, Works, ""},
    {"etcd3.srv", File, Works, "ignored if hosts are specified"},
    {"etcd3.srv_suffix", File, Works, ""},
    {"etcd3.discovery_srv", File, Works, "another name of srv"},
    {"etcd3.srv_domain", File, Works, "another name of srv"},
    {"etcd3.version_prefix", File, None, "the API is always at /v3"},
    {"etcd", File, Works, "read as etcd3 if etcd3 is not set"},
    {"bootstrap.dcs", File, Works, "initial dynamic configuration of a new cluster"},
    {"bootstrap.initdb", File, Works, ""},
    {"bootstrap.pg_hba", File, Works, ""},
    {"bootstrap.post_bootstrap", File, Works, ""},
    {"bootstrap.post_init", File, Works, "the former name"},
    {"bootstrap.method", File, Works, ""},
    {"bootstrap.delay", File, Works, "pgdba extension: how long an empty member waits for one with data"},
    {"bootstrap.users", File, None, "as in Patroni since 4.0"},
    {"postgresql.listen", File, Works, ""},
    {"postgresql.connect_address", File, Works, ""},
    {"postgresql.data_dir", File, Works, ""},
    {"postgresql.config_dir", File, Works, "read once, from a server that is being adopted"},
    {"postgresql.bin_dir", Both, Works, "read when the agent starts"},
    {"postgresql.database", Both, Works, "read when the agent starts"},
    {"postgresql.pgpass", File, Works, ""},
    {"postgresql.authentication", File, Works, ""},
    {"postgresql.basebackup", Both, Works, ""},
    {"postgresql.rewind", Both, Works, ""},
    {"postgresql.remove_data_directory_on_rewind_failure", Both, Works, ""},
    {"postgresql.remove_data_directory_on_diverged_timelines", Both, Works, ""},
    {"postgresql.create_tablespace", File, Works, "pgdba extension"},
    {"postgresql.pg_ctl_timeout", Both, Works, ""},
    {"postgresql.use_unix_socket", Both, Works, "always enabled"},
    {"postgresql.use_unix_socket_repl", Both, Works, "always enabled"},
    {"postgresql.create_replica_methods", Both, Works, "basebackup is tried last if it is not listed"},
    {"postgresql.proxy_address", File, Works, "published as proxy_url in the member key"},
    {"postgresql.bin_name", Both, Works, "read when the agent starts; pg_ctl and pg_isready are not used"},
    {"postgresql.config_base_name", Both, Works, "NAME.base.conf replaces postgresql.base.conf"},
    {"postgresql.custom_conf", Both, Works, "replaces postgresql.base.conf; ignored with a warning if unreadable"},
    {"postgresql.krbsrvname", Both, Works, "read when the agent starts; not tested with a Kerberos server"},
    {"postgresql.parameters_primary", Both, Works, "merged over parameters"},
    {"postgresql.parameters_replica", Both, Works, "merged over parameters"},
    {"postgresql.parameters_standby_leader", Both, Works, "merged over parameters"},
    {"postgresql.pg_hba_primary", Both, Works, "replaces pg_hba"},
    {"postgresql.pg_hba_replica", Both, Works, "replaces pg_hba"},
    {"postgresql.pg_hba_standby_leader", Both, Works, "replaces pg_hba"},
    {"postgresql.pg_ident_primary", Both, Works, "replaces pg_ident"},
    {"postgresql.pg_ident_replica", Both, Works, "replaces pg_ident"},
    {"postgresql.pg_ident_standby_leader", Both, Works, "replaces pg_ident"},
    {"postgresql.recovery_conf", Both, Works, "overrides parameters of the same name"},
    {"postgresql.callbacks", Both, Works, ""},
    {"postgresql.create_replica_method", Both, Works, "the former name"},
    {"postgresql.pre_promote", Both, Works, ""},
    {"postgresql.before_stop", Both, Works, "not before an immediate stop"},
    {"log.type", File, Works, ""},
    {"log.level", File, Works, ""},
    {"log.format", File, Works, ""},
    {"log.dateformat", File, Works, ""},
    {"log.static_fields", File, Works, ""},
    {"log.dir", File, Works, ""},
    {"log.mode", File, Works, ""},
    {"log.file_num", File, Works, ""},
    {"log.file_size", File, Works, ""},
    {"log.max_queue_size", File, Works, ""},
    {"log.deduplicate_heartbeat_logs", File, Works, "always enabled"},
    {"log.traceback_level", File, Works, "there are no tracebacks"},
    {"log.loggers", File, None, "it names Python modules; use log.level"},
    {"ctl.authentication", File, Works, ""},
    {"ctl.insecure", File, Works, "certificates are not verified without cacert"},
    {"ctl.cacert", File, Works, ""},
    {"ctl.certfile", File, Works, ""},
    {"ctl.keyfile", File, Works, ""},
    {"ctl.keyfile_password", File, Works, ""},
    {"tags", File, Works, "see [tags](tags.md)"},
    {"watchdog", File, Works, "off without this section"},
    {"citus", File, None, "Citus is not supported"},
    {"consul", File, None, "etcd only"},
    {"zookeeper", File, None, "etcd only"},
    {"exhibitor", File, None, "etcd only"},
    {"kubernetes", File, None, "etcd only"},
    {"raft", File, None, "etcd only"},
});

constexpr std::string_view kParameters = "postgresql.parameters.", kPoolerSection = "pooler.";

// "a.b" is above "a.b.c" and "a.b" itself.
bool covers(std::string_view above, std::string_view path) {
  return path.starts_with(above) && (path.size() == above.size() || path[above.size()] == '.');
}

bool is_off(std::string_view value) {
  static constexpr std::string_view kOff[] = {"false", "0", "-1", "null", "\"off\"", "\"false\"", "{}"};
  return std::ranges::find(kOff, value) != std::end(kOff);
}

// The section of a replica method can have any name, so only a name that resembles a known key is reported.
bool is_method_option(std::string_view path) {
  constexpr std::string_view kPrefix = "postgresql.";
  const std::vector<std::string> parts = split(path, '.');
  if (!path.starts_with(kPrefix) || parts.size() != 3 || parts[1].size() > 64) return false;
  std::vector<std::string> names;
  for (const PatroniKey& key : kKeys) {
    if (key.path.starts_with(kPrefix)) names.emplace_back(key.path.substr(kPrefix.size()));
  }
  return parts[1].find("basebackup") != std::string::npos || !nearest(parts[1], names);
}

std::string meant(std::string_view path) {
  std::vector<std::string> names;
  for (const PatroniKey& key : kKeys) {
    if (key.in_cluster()) names.emplace_back(key.path);
  }
  // From the top on, since the slip may be in the middle: postgresql.parameter.work_mem.
  for (size_t end = 0; end < path.size();) {
    end = std::min(path.find('.', end + 1), path.size());
    const std::string_view part = path.substr(0, end);
    auto name = part.size() <= 64 ? nearest(part, names) : std::nullopt;
    if (name) return fmt::format("; did you mean {}{}?", *name, path.substr(end));
  }
  const std::string last = lower(path.substr(path.rfind('.') == std::string_view::npos ? 0 : path.rfind('.') + 1));
  return model::is_postgres_setting(last) ? fmt::format("; did you mean {}{}?", kParameters, last) : "";
}

}  // namespace

std::span<const PatroniKey> patroni_keys() {
  return kKeys;
}

std::string parameter_problem(std::string_view name) {
  const std::string setting = lower(name);
  if (is_set_by_agent(setting)) return "no effect: the agent sets it";
  if (setting.find('.') != std::string::npos || model::is_postgres_setting(setting)) return "";
  const auto near = model::nearest_postgres_setting(setting);
  return fmt::format("PostgreSQL has no setting of this name{}", near ? fmt::format("; did you mean {}?", *near) : "");
}

std::string standby_key_problem(const std::string& name) {
  const std::vector<std::string> known = {"host",
                                          "port",
                                          "primary_slot_name",
                                          "application_name",
                                          "restore_command",
                                          "archive_cleanup_command",
                                          "recovery_min_apply_delay",
                                          "create_replica_methods"};
  if (std::ranges::count(known, name) != 0) return "";
  const auto guess = nearest(name, known);
  return fmt::format("standby_cluster.{} is not a setting{}", name,
                     guess ? fmt::format("; did you mean {}?", *guess) : "");
}

bool is_dynamic_section(std::string_view path) {
  return path == "postgresql.parameters" || path == "pooler" || std::ranges::any_of(kKeys, [&](const PatroniKey& key) {
           return key.in_cluster() && key.path != path && covers(path, key.path);
         });
}

std::string dynamic_key_slip(std::string_view path) {
  if (path.starts_with(kParameters)) return parameter_problem(path.substr(kParameters.size()));
  if (path.starts_with(kPoolerSection)) return cluster_pooler_key_problem(path.substr(kPoolerSection.size()));
  for (const char* role : {"primary", "replica", "standby_leader"}) {
    const std::string prefix = fmt::format("postgresql.parameters_{}.", role);
    if (!path.starts_with(prefix)) continue;
    const std::string name = lower(path.substr(prefix.size()));
    return is_controlled(name) ? "no effect: it must be the same in all roles" : parameter_problem(name);
  }
  const bool known = std::ranges::any_of(kKeys, [&](const PatroniKey& key) { return covers(key.path, path); });
  return known || is_method_option(path) ? "" : fmt::format("unknown setting, ignored{}", meant(path));
}

std::string stored_setting_problem(std::string_view path, std::string_view value, bool patroni_members) {
  if (path.starts_with(kParameters)) {
    const std::string name = lower(path.substr(kParameters.size()));
    const bool value_is_checked =
        name == "hot_standby" || name == "restart_after_crash" || name == "wal_retrieve_retry_interval";
    return !patroni_members && !value_is_checked && is_set_by_agent(name) ? parameter_problem(name) : "";
  }
  if (value == "null" || value == "{}") return "";
  std::string problem = dynamic_key_slip(path);
  return problem.empty() && !patroni_members ? dynamic_key_without_effect(path, value) : problem;
}

std::string dynamic_key_without_effect(std::string_view path, std::string_view value) {
  const PatroniKey* found = nullptr;
  for (const PatroniKey& key : kKeys) {
    if (covers(key.path, path)) found = &key;
  }
  if (found == nullptr || is_off(value)) return "";
  if (found->effect != PatroniKey::Effect::works)
    return fmt::format("no effect{}{}", found->note.empty() ? "" : ": ", found->note);
  return found->in_cluster() ? "" : "no effect here: set it in each member's configuration file";
}

}  // namespace pgdba::conf
