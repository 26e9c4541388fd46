#include "wire/archive_settings.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>

#include "base/postgres_versions.h"
#include "base/text.h"

namespace pgdba::wire {

namespace {

std::optional<BackupPlan> enabled_backup_plan(std::string_view config_json) {
  auto plan = parse_backup_plan(parse_json_value(config_json).value_or(JsonValue())[kBackupKey]);
  return plan && plan->enabled && !plan->stanza.empty() ? plan : std::nullopt;
}

bool enables_archiving(std::string_view archive_mode) {
  constexpr std::array<std::string_view, 5> kEnabled = {"on", "always", "true", "yes", "1"};
  return std::ranges::count(kEnabled, lower(trim(archive_mode))) > 0;
}

}  // namespace

std::string pgbackrest_command(const std::string& stanza) {
  return fmt::format(R"(pgbackrest --config="$PWD.pgdba/backup/pgbackrest.conf" --stanza={} --pg1-path="$PWD")",
                     stanza);
}

std::string archive_command(const std::string& stanza) {
  // Clusters have stored this text, and agents report any other as a conflict. It must therefore not change.
  return pgbackrest_command(stanza) +
         R"( $(case "%p" in /*) echo --reset-archive-push-queue-max;; esac) archive-push "%p")";
}

bool is_our_command(std::string_view command) {
  return command.find("/backup/pgbackrest.conf\" --stanza=") != std::string_view::npos;
}

std::vector<std::string> conflicting_archive_settings(const PostgresParameters& parameters, const std::string& stanza) {
  std::vector<std::string> out;
  for (const auto& [given, value] : parameters) {
    std::string name = lower(given);
    if ((name == "archive_command" && value != archive_command(stanza)) ||
        (name == "archive_library" && !value.empty()) || (name == "archive_mode" && !enables_archiving(value)))
      out.push_back(std::move(name));
  }
  return out;
}

std::vector<std::string> archive_setting_warnings(std::string_view config_json, const PostgresParameters& parameters) {
  const auto plan = enabled_backup_plan(config_json);
  if (!plan) return {};
  std::vector<std::string> out = conflicting_archive_settings(parameters, plan->stanza);
  for (std::string& name : out)
    name = fmt::format("postgresql.parameters.{} has no effect while backups are enabled", name);
  return out;
}

void enforce_archive_settings(std::string_view config_json, int version, PostgresParameters& parameters) {
  const auto plan = enabled_backup_plan(config_json);
  if (!plan) return;
  parameters["archive_command"] = archive_command(plan->stanza);
  if (!enables_archiving(parameters["archive_mode"])) parameters["archive_mode"] = "on";
  if (pg_has(version / 10000, PgFeature::archive_library)) parameters["archive_library"] = "";
}

uint64_t archive_queue_limit(const BackupPlan& plan, uint64_t disk_bytes) {
  constexpr uint64_t kDefaultLimit = uint64_t{4} << 30;
  return plan.most_waiting > 0 ? static_cast<uint64_t>(plan.most_waiting) : std::min(kDefaultLimit, disk_bytes / 10);
}

// Only a checkpoint frees the space of discarded segments, so each member needs room to reach the next one.
bool enforces_queue_limit(const BackupPlan& plan, uint64_t disk_bytes, uint64_t free_bytes, uint64_t max_wal_bytes) {
  return plan.most_waiting > 0 || free_bytes < std::max(disk_bytes / 10, 2 * max_wal_bytes);
}

}  // namespace pgdba::wire
