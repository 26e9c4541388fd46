#include "backup/tablespace_guard.h"

#include <fmt/format.h>

#include <filesystem>
#include <set>

#include "base/text.h"
#include "os/files.h"

namespace pgdba::backup {

std::vector<std::string> later_tablespaces(const std::string& restored, const std::vector<std::string>& neighbors) {
  std::set<std::string> locations;
  for (const std::string& neighbor : neighbors) {
    for (const std::string& oid : os::list_folder(neighbor + "/pg_tblspc")) {
      std::error_code not_a_link;
      const auto location = std::filesystem::read_symlink(fmt::format("{}/pg_tblspc/{}", neighbor, oid), not_a_link);
      if (!not_a_link && !os::exists(fmt::format("{}/pg_tblspc/{}", restored, oid))) locations.insert(location);
    }
  }
  return {locations.begin(), locations.end()};
}

Result<void> protect_tablespaces(const std::string& restored) {
  namespace fs = std::filesystem;
  const std::string links = restored + "/pg_tblspc";
  std::error_code error;
  fs::permissions(links, fs::perms::owner_write, fs::perm_options::remove, error);
  if (error) return fail(Errc::denied, fmt::format("could not change the mode of {}: {}", links, error.message()));
  return {};
}

Result<void> with_tablespaces_protected(const std::string& restored, const std::vector<std::string>& neighbors,
                                        const std::function<Result<void>()>& recover) {
  namespace fs = std::filesystem;
  const std::vector<std::string> locations = later_tablespaces(restored, neighbors);
  if (auto done = locations.empty() ? Result<void>() : protect_tablespaces(restored); !done) return done;
  Result<void> recovered = recover();
  std::error_code ignored;
  fs::permissions(restored + "/pg_tblspc", fs::perms::owner_write, fs::perm_options::add, ignored);
  if (recovered || recovered.error().text.find("could not create symbolic link") == std::string::npos) return recovered;
  const std::string later = "a tablespace was created after the backup, and recovery would overwrite ";
  if (locations.empty()) return fail(Errc::denied, later + "the files at its original location; use a later backup");
  return fail(Errc::denied,
              fmt::format("{}the original cluster's files in {}; use a later backup, or restore on another host", later,
                          join(locations, ", ")));
}

bool allow_writes_below(const std::vector<std::string>& directories) {
  namespace fs = std::filesystem;
  bool changed = false;
  const auto allow = [&](const fs::path& path) {
    std::error_code error;
    const fs::file_status status = fs::symlink_status(path, error);
    if (!fs::is_directory(status) || (status.permissions() & fs::perms::owner_write) != fs::perms::none) return;
    fs::permissions(path, fs::perms::owner_write, fs::perm_options::add, error);
    changed = changed || !error;
  };
  for (const std::string& directory : directories) {
    allow(directory);
    std::error_code error;
    for (fs::recursive_directory_iterator entry(directory, error), end; !error && entry != end;
         entry.increment(error)) {
      allow(entry->path());
    }
  }
  return changed;
}

void remove_restored_tree(const std::string& path) {
  if (os::remove_tree(path)) return;
  allow_writes_below({path});
  (void)os::remove_tree(path);
}

}  // namespace pgdba::backup
