// Typed reading of the dynamic configuration. Changing its text is in config_patch.cpp.
#include "wire/config_json.h"

#include <algorithm>

#include "base/text.h"
#include "base/units.h"
#include "model/postgres_settings.h"
#include "model/replica_lease.h"
#include "wire/json_tools.h"
#include "wire/slots_json.h"

namespace pgdba::wire {

namespace {

using model::DynamicConfig;

constexpr int64_t kLongest = 10LL * 365 * 86400;  // seconds; longer times are typing errors and would overflow sums

std::string shown(const js::value& value) {
  std::string text = to_json(value);
  return text.size() <= 60 ? text : text.substr(0, 57) + "...";
}

// PostgreSQL's text of a setting; nullopt for lists and objects.
std::optional<std::string> setting_text(const js::value& value) {
  if (const js::string* text = value.if_string()) return std::string(view(*text));
  if (value.is_bool()) return value.get_bool() ? "on" : "off";
  if (value.is_number()) return to_json(value);
  return std::nullopt;
}

// Reads one level of the configuration. Every reader leaves its target alone when the key is absent or null, and gives
// a warning and puts `base` there when the value is of no use.
class ConfigFields {
 public:
  ConfigFields(const js::object& object, std::string path, std::vector<std::string>& warnings)
      : object_(object), path_(std::move(path)), warnings_(warnings) {}

  void boolean(std::string_view name, bool& target, bool base) {
    const js::value* value = present(name);
    if (!value) return;
    std::optional<bool> read;
    if (auto text = setting_text(*value)) read = parse_bool(*text);
    store(name, *value, read, target, base, "on or off");
  }

  template <class Int>
  void number(std::string_view name, Int& target, Int base, int64_t low, int64_t high, std::string_view wanted,
              bool bytes = false) {
    const js::value* value = present(name);
    if (!value) return;
    std::optional<Int> read;
    auto text = setting_text(*value);
    auto found = !text || value->is_bool() ? std::nullopt : parse_bytes(*text);
    if (found && !bytes && value->is_string() && !parse_int(trim(*text))) found.reset();
    if (found && *found >= low && *found <= high) read = static_cast<Int>(*found);
    store(name, *value, read, target, base, wanted);
  }

  // The first of the names that is present.
  void seconds(std::initializer_list<std::string_view> names, Duration& target, Duration base, Duration low) {
    for (std::string_view name : names) {
      const js::value* value = present(name);
      if (!value) continue;
      std::optional<Duration> read;
      auto text = setting_text(*value);
      if (text && !value->is_bool()) read = parse_duration(*text);
      if (read && (*read < low || *read > std::chrono::seconds(kLongest))) read.reset();
      store(name, *value, read, target, base, "a number of seconds, or a string like \"30s\" or \"5min\"");
      return;
    }
  }

  void sync_mode(std::string_view name, model::SyncMode& target, model::SyncMode base) {
    const js::value* value = present(name);
    if (!value) return;
    std::optional<model::SyncMode> read;
    if (auto text = setting_text(*value)) {
      if (auto on = parse_bool(*text)) read = *on ? model::SyncMode::priority : model::SyncMode::off;
      if (iequals(*text, "quorum")) read = model::SyncMode::quorum;
    }
    store(name, *value, read, target, base, "on, off or quorum");
  }

  void settings(std::string_view name, std::map<std::string, std::string>& target) {
    const js::object* found = child(name);
    if (!found) return;
    for (const js::key_value_pair& item : *found) {
      if (item.value().is_null()) continue;
      std::string_view key(item.key().data(), item.key().size());
      const std::string setting = lower(key);
      if (item.value().is_bool()) {
        target[setting] = model::boolean_setting_text(setting, item.value().get_bool());
      } else if (auto text = setting_text(item.value())) {
        target[setting] = *text;
      } else {
        warn(fmt::format("{}.{}", name, key), item.value(), "a string, a number or a boolean", "it is ignored");
      }
    }
  }

  void lines(std::string_view name, std::vector<std::string>& target, const std::vector<std::string>& base) {
    const js::value* value = present(name);
    if (!value) return;
    std::optional<std::vector<std::string>> read;
    if (const js::array* list = value->if_array()) {
      read.emplace();
      for (const js::value& line : *list) {
        if (!line.is_string()) {
          read.reset();
          break;
        }
        read->emplace_back(view(line.get_string()));
      }
    }
    store(name, *value, read, target, base, "a list of lines");
  }

  const js::object* child(std::string_view name) {
    const js::value* value = present(name);
    if (!value) return nullptr;
    if (!value->is_object()) warn(name, *value, "an object", "it is ignored");
    return value->if_object();
  }

 private:
  const js::value* present(std::string_view name) {
    const js::value* value = find(object_, name);
    return value && !value->is_null() ? value : nullptr;
  }

  template <class T>
  void store(std::string_view name, const js::value& value, std::optional<T> read, T& target, const T& base,
             std::string_view wanted) {
    target = read ? std::move(*read) : base;
    if (!read) warn(name, value, wanted, "the previous value remains in effect");
  }

  void warn(std::string_view name, const js::value& value, std::string_view wanted, std::string_view consequence) {
    warnings_.push_back(fmt::format("{}{}: expected {}, got {}; {}", path_, name, wanted, shown(value), consequence));
  }

  const js::object& object_;
  std::string path_;
  std::vector<std::string>& warnings_;
};

void read_postgresql(const js::object& object, ConfigReading& out, const DynamicConfig::Postgresql& base) {
  DynamicConfig::Postgresql& pg = out.config.postgresql;
  ConfigFields fields(object, "postgresql.", out.warnings);
  fields.boolean("use_pg_rewind", pg.use_pg_rewind, base.use_pg_rewind);
  fields.boolean("use_slots", pg.use_slots, base.use_slots);
  fields.boolean("clone_on_missing_wal", pg.clone_on_missing_wal, base.clone_on_missing_wal);
  fields.settings("parameters", pg.parameters);
  fields.lines("pg_hba", pg.pg_hba, base.pg_hba);
  fields.lines("pg_ident", pg.pg_ident, base.pg_ident);
}

// As in libpq, `host` and `port` are comma-separated lists, and a single port applies to every host.
std::optional<std::vector<std::string>> remote_urls(const std::string& host, const std::string& port) {
  std::vector<std::string> urls;
  if (host.empty() && port.empty()) return urls;
  const std::vector<std::string> hosts = split(host.empty() ? "localhost" : host, ',');
  const std::vector<std::string> ports = split(port.empty() ? "5432" : port, ',');
  if (ports.size() != 1 && ports.size() != hosts.size()) return std::nullopt;
  for (size_t i = 0; i < hosts.size(); ++i) {
    const std::string name(trim(hosts[i]));
    const auto number = parse_int(trim(ports[ports.size() == 1 ? 0 : i]));
    const auto colons = std::ranges::count(name, ':');
    if (name.empty() || name.find_first_of("/?@ ") != std::string::npos || colons == 1 || !number || *number < 1 || *number > 65535) return std::nullopt;
    urls.push_back(fmt::format("postgres://{}:{}", colons > 0 && !name.starts_with('[') ? "[" + name + "]" : name, *number));
  }
  return urls;
}

// The section is active if it names a host, a port or a restore_command. An invalid value never promotes the cluster.
void read_standby_cluster(const js::object& root, ConfigReading& out, const DynamicConfig& base) {
  const js::object* section = ConfigFields(root, "", out.warnings).child("standby_cluster");
  if (section == nullptr) {
    if (const js::value* value = find(root, "standby_cluster"); value && !value->is_null()) out.config.standby_cluster = base.standby_cluster;
    return;
  }
  const auto text = [&](std::string_view name) {
    const js::value* value = find(*section, name);
    return value && !value->is_null() ? setting_text(*value).value_or("?") : "";
  };
  if (text("host").empty() && text("port").empty() && text("restore_command").empty()) return;
  model::StandbyCluster& standby = out.config.standby_cluster.emplace();
  if (auto urls = remote_urls(text("host"), text("port"))) {
    standby.conn_urls = std::move(*urls);
  } else {
    out.warnings.emplace_back("standby_cluster.host: expected comma-separated hosts, and one port or one for each host in standby_cluster.port; the previous value remains in effect");
    if (base.standby_cluster) standby.conn_urls = base.standby_cluster->conn_urls;
  }
  if (!text("primary_slot_name").empty()) standby.primary_slot_name = model::slot_name(text("primary_slot_name"));
  standby.application_name = text("application_name");
  for (const char* name : {"restore_command", "archive_cleanup_command", "recovery_min_apply_delay"}) {
    if (!text(name).empty()) standby.recovery[name] = text(name);
  }
  ConfigFields(*section, "standby_cluster.", out.warnings).lines("create_replica_methods", standby.create_replica_methods, {});
}

void read_site_link(const js::object& section, ConfigReading& out, const model::SiteLink& base) {
  const auto lsn = [&](std::string_view name) {
    const js::value* value = find(section, name);
    return value ? parse_lsn(setting_text(*value).value_or("")).value_or(Lsn{}) : Lsn{};
  };
  out.config.site = {true, false, lsn("required_lsn"), lsn("saved_lsn")};
  ConfigFields(section, "pgdba_site.", out.warnings).boolean("superseded", out.config.site.superseded, base.superseded);
}

ConfigReading read_object(const js::object& object, const DynamicConfig& base) {
  ConfigReading out;
  DynamicConfig& c = out.config;
  constexpr int64_t unlimited = INT64_MAX;
  ConfigFields f(object, "", out.warnings);
  f.seconds({"ttl"}, c.timings.ttl, base.timings.ttl, 1s);
  f.seconds({"loop_wait"}, c.timings.loop_wait, base.timings.loop_wait, 1ms);
  f.seconds({"retry_timeout"}, c.timings.retry_timeout, base.timings.retry_timeout, 1ms);
  constexpr std::string_view size = "a number of bytes, or a string like \"1MB\"";
  f.number("maximum_lag_on_failover", c.maximum_lag_on_failover, base.maximum_lag_on_failover, 0, unlimited, size,
           true);
  f.number("maximum_lag_on_syncnode", c.maximum_lag_on_syncnode, base.maximum_lag_on_syncnode, -1, unlimited, size,
           true);
  f.number("max_timelines_history", c.max_timelines_history, base.max_timelines_history, 0, 1'000'000,
           "a non-negative integer");
  f.seconds({"primary_start_timeout", "master_start_timeout"}, c.primary_start_timeout, base.primary_start_timeout, 0s);
  f.seconds({"primary_stop_timeout", "master_stop_timeout"}, c.primary_stop_timeout, base.primary_stop_timeout, 0s);
  f.seconds({"primary_race_backoff"}, c.primary_race_backoff, base.primary_race_backoff, 0s);
  f.sync_mode("synchronous_mode", c.synchronous_mode, base.synchronous_mode);
  f.boolean("synchronous_mode_strict", c.synchronous_mode_strict, base.synchronous_mode_strict);
  f.number("synchronous_node_count", c.synchronous_node_count, base.synchronous_node_count, 0, 1000,
           "an integer from 0 to 1000");
  f.seconds({"failure_timeout"}, c.failure_timeout, base.failure_timeout, 0s);
  if (c.failure_timeout != 0s && (c.failure_timeout < model::kMinFailureTimeout || c.failure_timeout > model::kMaxFailureTimeout)) {
    out.warnings.emplace_back("failure_timeout: expected 0 (off) or 0.5 to 60 seconds; the previous value remains in effect");
    c.failure_timeout = base.failure_timeout;
  }
  f.seconds({"sole_standby_timeout"}, c.sole_standby_timeout, base.sole_standby_timeout, 0s);
  f.boolean("synchronous_subscriptions", c.synchronous_subscriptions, base.synchronous_subscriptions);
  f.boolean("failsafe_mode", c.failsafe_mode, base.failsafe_mode);
  f.boolean("pause", c.pause, base.pause);
  f.boolean("check_timeline", c.check_timeline, base.check_timeline);
  f.seconds({"member_slots_ttl"}, c.member_slots_ttl, base.member_slots_ttl, 0s);
  read_standby_cluster(object, out, base);
  if (const js::object* site = f.child("pgdba_site")) read_site_link(*site, out, base.site);
  read_slots(object, c, out.warnings);
  if (const js::object* postgresql = f.child("postgresql")) read_postgresql(*postgresql, out, base.postgresql);
  return out;
}

}  // namespace

Result<ConfigReading> parse_dynamic_config(std::string_view json, const DynamicConfig& base) {
  auto object = parse_json_object(json, kMaxConfig);
  if (!object) return std::unexpected(object.error());
  return read_object(*object, base);
}

std::vector<std::string> check_dynamic_config(std::string_view json) {
  auto reading = parse_dynamic_config(json);
  return reading ? std::move(reading->warnings) : std::vector<std::string>{reading.error().text};
}

std::vector<std::string> adjusted_times(const model::Timings& wanted, bool patroni_members) {
  const model::Timings used = model::adjust(wanted, patroni_members);
  const auto s = [](Duration d) { return std::chrono::duration<double>(d).count(); };
  std::vector<std::string> out;
  if (used.ttl != wanted.ttl) {
    out.push_back(fmt::format("ttl: members use {} s, the minimum safe value{}", s(used.ttl), patroni_members ? " while one of them runs Patroni" : ""));
  }
  if (used.ttl >= 20s && (used.loop_wait != wanted.loop_wait || used.retry_timeout != wanted.retry_timeout)) {
    out.push_back(fmt::format("ttl: members use loop_wait = {} s and retry_timeout = {} s, so that loop_wait + 2 * retry_timeout is not more than ttl = {} s",
                              s(used.loop_wait), s(used.retry_timeout), s(used.ttl)));
  }
  return out;
}

}  // namespace pgdba::wire
