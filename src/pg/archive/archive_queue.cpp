#include "pg/archive/archive_queue.h"

#include <fmt/format.h>
#include <sys/stat.h>

#include <algorithm>
#include <cstdio>
#include <filesystem>

#include "base/text.h"
#include "net/log.h"
#include "os/durable.h"
#include "pg/config/own_files.h"
#include "wire/archive_settings.h"

namespace pgdba::pg {

namespace {

std::string archive_status_path(const Layout& layout, const std::string& name, std::string_view status) {
  return layout.in_data(fmt::format("pg_wal/archive_status/{}{}", name, status));
}

// Sorted by name.
std::vector<std::string> files_with_status(const Layout& layout, std::string_view status) {
  std::vector<std::string> out;
  std::error_code error;
  for (std::filesystem::directory_iterator at(layout.in_data("pg_wal/archive_status"), error), end; !error && at != end;
       at.increment(error)) {
    if (at->path().extension() == status) out.push_back(at->path().stem());
  }
  std::ranges::sort(out);
  return out;
}

bool is_segment_name(std::string_view name) {
  return name.size() == 24 && name.find_first_not_of("0123456789ABCDEF") == std::string_view::npos;
}

std::vector<std::string> archived_segments(const Layout& layout, uint32_t timeline) {
  std::vector<std::string> names = files_with_status(layout, ".done");
  std::erase_if(names, [prefix = fmt::format("{:08X}", timeline)](const std::string& name) {
    return !is_segment_name(name) || !name.starts_with(prefix);
  });
  return names;
}

bool change_archive_status(const Layout& layout, const std::string& name, std::string_view from, std::string_view to) {
  return std::rename(archive_status_path(layout, name, from).c_str(), archive_status_path(layout, name, to).c_str()) ==
         0;
}

}  // namespace

ArchiveQueue limit_archive_queue(const Layout& layout, uint64_t limit_bytes, bool enforce) {
  std::vector<std::string> queued = files_with_status(layout, ".ready");
  ArchiveQueue out;
  if (!queued.empty()) out.oldest = queued.front();
  std::erase_if(queued, [](const std::string& name) { return !is_segment_name(name); });
  if (queued.empty()) return out;
  std::error_code error;
  const uint64_t segment_size = std::filesystem::file_size(layout.in_data("pg_wal/" + queued.back()), error);
  if (error || segment_size == 0) return out;
  // One segment is always allowed, or none would get the chance to be archived.
  const uint64_t allowed = std::max<uint64_t>(1, limit_bytes / segment_size);
  out.over_limit = queued.size() > allowed;
  for (size_t i = 0; enforce && queued.size() - i > allowed; ++i) {
    if (change_archive_status(layout, queued[i], ".ready", ".done")) out.discarded.push_back(queued[i]);
  }
  return out;
}

bool skip_partial_file(const Layout& layout, const std::string& name) {
  return name.ends_with(".partial") && change_archive_status(layout, name, ".ready", ".done");
}

std::string newest_archived_segment(const Layout& layout, uint32_t timeline) {
  const std::vector<std::string> names = archived_segments(layout, timeline);
  return names.empty() ? std::string() : names.back();
}

std::vector<std::string> requeue_segments(const Layout& layout, uint32_t timeline, WallTime since) {
  std::vector<std::string> out;
  for (const std::string& name : archived_segments(layout, timeline)) {
    struct stat status{};
    // PostgreSQL renames the status file, which changes only its ctime.
    if (::stat(archive_status_path(layout, name, ".done").c_str(), &status) == 0 &&
        status.st_ctime >= wire::epoch_seconds(since) && os::target_exists(layout.in_data("pg_wal/" + name)) &&
        change_archive_status(layout, name, ".done", ".ready"))
      out.push_back(name);
  }
  return out;
}

std::vector<std::string> archive_overrides(const Layout& layout) {
  const std::string text = os::read_data_file(layout.auto_conf()).value_or("");
  wire::PostgresParameters parameters;
  for (const char* name : wire::kArchiveSettings) {
    if (auto value = setting_in(text, name)) parameters[name] = std::move(*value);
  }
  // Even a copy of pgdba's own command counts, because it would not follow a change of the stanza.
  return wire::conflicting_archive_settings(parameters, "");
}

Result<void> remove_archive_overrides(const Layout& layout) {
  const std::vector<std::string> names = archive_overrides(layout);
  if (names.empty()) return {};
  const auto text = os::read_data_file(layout.auto_conf());
  if (!text) return std::unexpected(text.error());
  std::string kept;
  for (const std::string& line : split(trim(*text), '\n')) {
    if (std::ranges::none_of(names, [&](const std::string& name) { return setting_in(line, name).has_value(); }))
      kept += line + "\n";
  }
  log::warning("archive", "removing {} from postgresql.auto.conf: pgdba controls archiving while backups are enabled",
               join(names, ", "));
  return os::write_durably(layout.auto_conf(), kept);
}

}  // namespace pgdba::pg
