#include "deploy/config/tuning.h"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>

#include "base/text.h"
#include "base/units.h"
#include "wire/tuning_record.h"

namespace pgdba::deploy {

namespace {

constexpr int64_t kKiB = 1024, kMiB = kKiB * kKiB, kGiB = kKiB * kMiB, kPageBytes = 8 * kKiB;

std::string size_setting(int64_t bytes) {
  const int64_t megabytes = bytes / kMiB;
  return megabytes % 1024 == 0 ? fmt::format("{}GB", megabytes / 1024) : fmt::format("{}MB", megabytes);
}

std::vector<ProposedSetting> memory_settings(int64_t memory, int64_t connections) {
  return {{"shared_buffers", size_setting(std::max(memory / 4, 16 * kMiB)), "25% of the memory", kPageBytes},
          {"effective_cache_size", size_setting(std::max(memory / 4 * 3, 16 * kMiB)),
           "75% of the memory: shared buffers and the kernel's cache", kPageBytes},
          {"work_mem", size_setting(std::clamp(memory / 4 / connections, 4 * kMiB, 256 * kMiB)),
           fmt::format("25% of the memory divided by {} connections, from 4MB to 256MB", connections), kKiB},
          {"maintenance_work_mem", size_setting(std::clamp(memory / 16, 16 * kMiB, 2 * kGiB)),
           "1/16 of the memory for each VACUUM or index build, at most 2GB", kKiB}};
}

std::vector<ProposedSetting> wal_settings(int64_t disk) {
  const int64_t size = std::clamp<int64_t>(disk / 16 / kGiB, 1, 8) * kGiB;
  return {{"max_wal_size", size_setting(size), "fewer forced checkpoints: 1/16 of the disk, from 1GB to 8GB", kMiB},
          {"min_wal_size", size_setting(size / 8), "WAL files are reused after an idle period", kMiB}};
}

std::vector<ProposedSetting> parallelism_settings(int64_t cpus) {
  const std::string per_statement = std::to_string(std::min<int64_t>(cpus / 2, 4));
  return {{"max_worker_processes", std::to_string(std::max<int64_t>(cpus + 4, 8)),
           "the parallel workers and 4 others, at least 8", 1},
          {"max_parallel_workers", std::to_string(std::min<int64_t>(cpus, 1024)), "one for each CPU", 1},
          {"max_parallel_workers_per_gather", per_statement, "half of the CPUs for one query, at most 4", 1},
          {"max_parallel_maintenance_workers", per_statement, "half of the CPUs for one index build, at most 4", 1}};
}

}  // namespace

bool ProposedSetting::matches(const std::string& other) const {
  if (other == value) return true;
  if (unit == 0) {
    if (const auto duration = parse_duration(value, 1ms)) return duration == parse_duration(other, 1ms);
    return parse_bool(value).has_value() && parse_bool(value) == parse_bool(other);
  }
  const int64_t proposed = parse_bytes(value, unit).value_or(0), actual = parse_bytes(other, unit).value_or(-1);
  return actual >= proposed - proposed / 10 && actual <= proposed + proposed / 10;
}

bool ProposedSetting::is_below(const std::string& other) const {
  return unit != 0 && !matches(other) && parse_bytes(value, unit) < parse_bytes(other, unit);
}

std::vector<ProposedSetting> propose_settings(const Resources& resources, int64_t max_connections) {
  std::vector<ProposedSetting> out;
  const auto add = [&](const std::vector<ProposedSetting>& more) { out.insert(out.end(), more.begin(), more.end()); };
  if (resources.memory > 0) add(memory_settings(resources.memory, std::max<int64_t>(max_connections, 1)));
  if (resources.disk > 0) add(wal_settings(resources.disk));
  if (resources.cpus > 0) add(parallelism_settings(resources.cpus));
  add({{"log_min_duration_statement", "1s", "logs slow statements"},
       {"log_parameter_max_length", "0", "keeps their bind parameters out of the log"},
       {"log_lock_waits", "on", "logs lock waits longer than deadlock_timeout"}});
  return out;
}

std::vector<ProposedSetting> propose_statement_statistics(const std::string& preloaded) {
  const auto libraries = library_names(preloaded);
  const bool listed = std::ranges::any_of(libraries, [](const std::string& library) {
    return std::filesystem::path(library).stem() == kStatementsLibrary;
  });
  const std::string appended = (libraries.empty() ? "" : preloaded + ",") + kStatementsLibrary;
  return {{kPreloadSetting, listed ? preloaded : appended, "collects the execution time of each statement"},
          {"pg_stat_statements.track_utility", "off", "keeps ALTER ROLE ... PASSWORD out of the statistics"}};
}

wire::JsonValue tuning_patch(const std::vector<ProposedSetting>& settings) {
  wire::JsonValue parameters = wire::JsonValue::object(), computed, patch;
  for (const ProposedSetting& setting : settings) {
    parameters.set(setting.name, setting.value);
    if (setting.unit != 0) computed.set(setting.name, setting.value);
  }
  patch.set("postgresql", wire::JsonValue().set("parameters", parameters));
  if (!computed.is_null()) patch.set(wire::kTuningKey, computed);
  return patch;
}

std::vector<std::string> library_names(const std::string& list) {
  std::vector<std::string> names;
  for (std::string item : split(list, ',')) {
    std::erase(item, '"');
    if (!trim(item).empty()) names.emplace_back(trim(item));
  }
  return names;
}

}  // namespace pgdba::deploy
