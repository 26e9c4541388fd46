#include "backup/backup_settings.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "pg/config/own_files.h"

namespace pgdba::backup {

std::vector<std::pair<std::string_view, std::string>> control_file_settings(std::string_view controldata) {
  constexpr std::pair<std::string_view, std::string_view> kLines[] = {
      {"wal_level setting:", "wal_level"},
      {"wal_log_hints setting:", "wal_log_hints"},
      {"max_connections setting:", "max_connections"},
      {"max_worker_processes setting:", "max_worker_processes"},
      {"max_wal_senders setting:", "max_wal_senders"},
      {"max_prepared_xacts setting:", "max_prepared_transactions"},
      {"max_locks_per_xact setting:", "max_locks_per_transaction"},
      {"track_commit_timestamp setting:", "track_commit_timestamp"}};
  constexpr int64_t kLeastPrepared = 1000;  // the setting may have been raised after the backup
  std::vector<std::pair<std::string_view, std::string>> out;
  for (const std::string& line : split(controldata, '\n')) {
    for (const auto& [prefix, name] : kLines) {
      if (!line.starts_with(prefix)) continue;
      std::string value(trim(std::string_view(line).substr(prefix.size())));
      if (name == "max_prepared_transactions")
        value = std::to_string(std::max(kLeastPrepared, parse_int(value).value_or(0)));
      out.emplace_back(name, std::move(value));
    }
  }
  return out;
}

Preloaded preloaded_libraries(std::string_view configuration, std::string_view more_libraries) {
  std::vector<std::string> libraries;
  const std::string own = pg::setting_in(configuration, "shared_preload_libraries").value_or("");
  for (const std::string& item : split(fmt::format("{},{}", own, more_libraries), ',')) {
    const std::string library(trim(item));
    if (!library.empty() && std::ranges::count(libraries, library) == 0) libraries.push_back(library);
  }
  Preloaded out{join(libraries, ","), {}};
  for (const std::string& line : split(configuration, '\n')) {
    const std::string name = lower(trim(line).substr(0, trim(line).find_first_of(" \t=#")));
    const bool of_extension = name.find('.') != std::string::npos && !name.starts_with("pgdba.");
    if (of_extension || name == "dynamic_library_path") out.settings += line + "\n";
  }
  return out;
}

}  // namespace pgdba::backup
