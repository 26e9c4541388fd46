#include "agent/cluster_record.h"

#include <fmt/format.h>

#include <cstring>
#include <mutex>

#include "os/durable.h"
#include "pg/config/own_files.h"
#include "pg/config/own_settings.h"
#include "pg/datadir/newcomer.h"
#include "pg/datadir/separate.h"
#include "pg/server/processes.h"
#include "wire/json_value.h"
#include "wire/keys.h"
#include "wire/record_json.h"

namespace pgdba::agent {

namespace {

std::string path_of(const pg::Layout& layout) {
  return layout.in_state("cluster.json");
}

std::mutex record_mutex;  // the record and its scope are written by different helper threads

wire::JsonValue read_json_file(const std::string& path) {
  return os::read_data_file(path).and_then(wire::parse_json_value).value_or(wire::JsonValue());
}

std::optional<RecordedScope> scope_in(const wire::JsonValue& json) {
  if (json.text("scope").empty()) return std::nullopt;
  return RecordedScope{json.text("namespace"), json.text("scope"),    json.text("member"),
                       json.text("address"),   json.text("data_dir"), json.text("standby_cluster")};
}

std::string with_scope(wire::JsonValue json, const RecordedScope& scope) {
  json.set("namespace", scope.name_space).set("scope", scope.scope).set("member", scope.member);
  json.set("address", scope.address).set("data_dir", scope.data_dir).set("standby_cluster", scope.standby_cluster);
  return wire::format_json_value(json, JsonStyle::compact) + "\n";
}

// Clones and restores bring the file of their source along, also those made by Patroni or an earlier release. All of
// them then write their own postgresql.conf, which invalidates the file.
std::optional<RecordedScope> scope_in_data(const pg::Layout& layout) {
  auto scope = scope_in(read_json_file(pg::scope_file(layout)));
  const std::string conf = os::read_data_file(layout.postgresql_conf()).value_or("");
  if (!scope) return std::nullopt;
  if (!pg::is_our_conf(conf)) {  // an adopted server keeps its own until it restarts
    const std::string altered = os::read_data_file(layout.auto_conf()).value_or("");
    const bool by_patroni = conf.find("overwritten by Patroni") != std::string::npos;
    const bool adopted = !by_patroni && pg::setting_in(altered, "pgdba.ha_config");
    return adopted ? scope : std::nullopt;
  }
  return conf.find(pg::setting_line("cluster_name", scope->scope)) == std::string::npos ? std::nullopt : scope;
}

}  // namespace

std::unique_lock<std::mutex> lock_cluster_record() {
  return std::unique_lock(record_mutex);
}

Result<std::optional<model::ClusterRecord>> read_cluster_record(const pg::Layout& layout) {
  auto text = os::read_data_file(path_of(layout));
  if (!text && text.error().code == Errc::not_found) return std::nullopt;
  if (!text) return std::unexpected(std::move(text.error()));
  auto record = wire::parse_cluster_record(*text);
  if (!record) return std::unexpected(std::move(record.error()).context(path_of(layout)));
  return std::optional(std::move(*record));
}

Result<void> write_cluster_record(const pg::Layout& layout, const model::ClusterRecord& record) {
  const std::lock_guard lock(record_mutex);
  const std::string text = wire::format_cluster_record(record);
  const auto scope = scope_in(read_json_file(path_of(layout)));
  if (!scope) return os::write_durably(path_of(layout), text + "\n");
  return wire::parse_json_value(text).and_then(
      [&](const wire::JsonValue& json) { return os::write_durably(path_of(layout), with_scope(json, *scope)); });
}

RecordedScope RecordedScope::of(const conf::AgentSettings& settings) {
  const wire::JsonValue config = wire::parse_json_value(settings.bootstrap.dcs_json).value_or(wire::JsonValue());
  const wire::JsonValue& standby = config["standby_cluster"];
  const uint32_t hash = pg::path_hash(wire::format_json_value(standby, JsonStyle::compact));
  return {settings.name_space,
          settings.scope,
          settings.name,
          conf::format_address(settings.postgresql.connect_address),
          settings.postgresql.data_dir,
          standby.is_null() ? "" : fmt::format("{:08x}", hash)};
}

std::string RecordedScope::prefix() const {
  return wire::key_prefix(name_space, scope);
}

std::string system_id_of(const pg::Layout& layout) {
  uint64_t id = 0;
  const std::string bytes = os::read_prefix(layout.in_data("global/pg_control"), sizeof id);
  if (bytes.size() != sizeof id) return {};
  std::memcpy(&id, bytes.data(), sizeof id);
  return std::to_string(id);
}

std::optional<RecordedScope> find_other_scope(const pg::Layout& layout, const RecordedScope& own) {
  const std::string prefix = own.prefix();
  const std::string system_id = system_id_of(layout);
  if (system_id.empty() || os::target_exists(layout.unusable_mark())) return std::nullopt;
  // The operator has set up the recovery of a backup, or the agent has begun it.
  if (os::target_exists(layout.in_data("recovery.signal")) || os::target_exists(pg::bring_in_mark(layout)))
    return std::nullopt;
  const wire::JsonValue record = read_json_file(path_of(layout));
  const bool has_record = pg::has_record(layout) && record.text("system_id") == system_id;
  auto beside = has_record ? scope_in(record) : std::nullopt;
  if (beside && beside->prefix() != prefix) return beside;
  // A standby leader that has just cloned a cluster with the same scope in another namespace still has its file.
  if (beside && pg::living_postmaster(layout)) return std::nullopt;
  const auto inside = scope_in_data(layout);
  // An earlier release records no scope, and its clone has the file of the source.
  if (has_record && !beside && inside && inside->address != own.address) return std::nullopt;
  return inside && inside->prefix() != prefix ? inside : std::nullopt;
}

Result<bool> record_scope(const pg::Layout& layout, const RecordedScope& scope, const std::string& system_id) {
  if (os::target_exists(layout.unusable_mark()) || system_id_of(layout) != system_id) return false;
  {
    const std::lock_guard lock(record_mutex);
    const wire::JsonValue record = read_json_file(path_of(layout));
    if (record.text("system_id") != system_id) return false;
    if (auto written = os::write_if_different(path_of(layout), with_scope(record, scope)); !written) return written;
  }
  // While the server is stopped, a clone may need the directory to stay empty.
  if (!pg::living_postmaster(layout)) return false;
  return os::write_if_different(pg::scope_file(layout), with_scope({}, scope)).transform([](bool) { return true; });
}

}  // namespace pgdba::agent
