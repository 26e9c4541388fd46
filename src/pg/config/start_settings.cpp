#include "pg/config/start_settings.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstdint>
#include <cstring>
#include <filesystem>
#include <optional>

#include "base/postgres_versions.h"
#include "base/text.h"
#include "os/durable.h"
#include "pg/config/own_files.h"
#include "pg/server/install.h"

namespace pgdba::pg {

namespace {

namespace fs = std::filesystem;

constexpr std::string_view kPrepared = "max_prepared_transactions";
constexpr std::string_view kSlots = "max_replication_slots";
constexpr std::string_view kOrigins = "max_active_replication_origins";
constexpr std::string_view kWalLevel = "wal_level";

// PostgreSQL's own defaults, which hold where nothing is configured.
constexpr std::array<std::pair<std::string_view, int64_t>, 5> kBounded = {{{"max_connections", 100},
                                                                           {"max_locks_per_transaction", 64},
                                                                           {kPrepared, 0},
                                                                           {"max_wal_senders", 10},
                                                                           {"max_worker_processes", 8}}};
constexpr std::array<std::string_view, 4> kMore = {kSlots, "track_commit_timestamp", kWalLevel, "wal_log_hints"};

// Whether a replication slot belongs to a database, which makes it logical. In every version since 9.4, its state file
// begins with magic, checksum, version and length (4 bytes each), the name (64 bytes) and the database's OID.
bool is_logical_slot(const fs::path& slot) {
  constexpr size_t kDatabase = 16 + 64;
  auto state = os::read_data_file((slot / "state").string(), 64 << 10);
  uint32_t database = 0;
  if (!state || state->size() < kDatabase + sizeof database) return false;
  std::memcpy(&database, state->data() + kDatabase, sizeof database);
  return database != 0;
}

// The file has a magic number, 16 bytes for each origin, and a checksum.
size_t count_origins(const Layout& layout) {
  std::error_code missing;
  const auto size = fs::file_size(layout.in_data("pg_logical/replorigin_checkpoint"), missing);
  return missing ? 0 : size / 16;
}

}  // namespace

bool is_bounded_by_primary(std::string_view name) {
  return std::ranges::any_of(kBounded, [&](const auto& row) { return row.first == name; });
}

bool goes_to_command_line(std::string_view name) {
  return is_bounded_by_primary(name) || std::ranges::find(kMore, name) != kMore.end();
}

StartFacts read_start_facts(const Layout& layout, const ControlData& control) {
  StartFacts facts;
  std::error_code ignored;
  for (const fs::directory_entry& entry : fs::directory_iterator(layout.in_data("pg_replslot"), ignored)) {
    std::error_code none;
    if (!entry.is_directory(none) || entry.path().extension() == ".tmp") continue;
    ++facts.slots;
    facts.logical_slot = facts.logical_slot || is_logical_slot(entry.path());
  }
  facts.major = data_dir_major(layout.data_dir);
  if (!pg_has(facts.major, PgFeature::max_active_replication_origins)) {
    facts.slots = std::max(facts.slots, count_origins(layout));
  } else if (!setting_in(with_includes(layout.postgresql_conf()).value_or("") +
                             os::read_data_file(layout.auto_conf()).value_or(""),
                         kOrigins)) {
    facts.origins = count_origins(layout);
  }
  const bool clean = control.file.state == model::ControlState::shut_down;
  facts.prepared_transactions =
      !clean || fs::directory_iterator(layout.in_data("pg_twophase"), ignored) != fs::directory_iterator();
  return facts;
}

std::vector<std::string> StartSettings::arguments() const {
  std::vector<std::string> out;
  for (const auto& [name, value] : values) {
    out.emplace_back("-c");
    out.push_back(name + "=" + value);
  }
  return out;
}

StartSettings start_settings(const std::map<std::string, std::string>& parameters, const ControlData& control,
                             const StartFacts& facts, bool as_primary) {
  StartSettings out;
  for (const auto& [name, value] : parameters) {
    if (goes_to_command_line(name)) out.values[name] = value;
  }
  auto at_least = [&](std::string_view name, int64_t least, int64_t unset, std::string_view why) {
    auto given = out.values.find(std::string(name));
    const int64_t configured = given == out.values.end() ? unset : parse_int(given->second).value_or(unset);
    if (configured >= least) return;
    out.values[std::string(name)] = std::to_string(least);
    out.raised.push_back(fmt::format("temporarily using {} = {} instead of {}: {}", name, least, configured, why));
  };
  for (auto [name, unset] : kBounded) {
    if (name == "max_locks_per_transaction") unset = default_max_locks_per_transaction(facts.major);
    auto primary = control.settings.find(std::string(name));
    if (primary == control.settings.end()) continue;
    const auto value = parse_int(primary->second);
    if (!value) continue;
    if (!as_primary) {
      at_least(name, *value, unset, "the value on a standby must not be lower than on its primary");
    } else if (name == kPrepared && facts.prepared_transactions) {
      at_least(name, *value, unset, "there may be prepared transactions");
    }
  }
  at_least(kSlots, static_cast<int64_t>(facts.slots), 10, "required by the existing replication slots or origins");
  at_least(kOrigins, static_cast<int64_t>(facts.origins), 10, "required by the existing replication origins");
  auto level = out.values.find(std::string(kWalLevel));
  const bool needs_logical = facts.logical_slot && !pg_has(facts.major, PgFeature::dynamic_logical_decoding);
  if (needs_logical && level != out.values.end() && level->second != "logical") {
    out.raised.push_back(fmt::format(
        "temporarily using wal_level = logical instead of {}: there are logical replication slots", level->second));
    level->second = "logical";
  }
  return out;
}

}  // namespace pgdba::pg
