#include "backup/tablespace_guard.h"

#include <fmt/format.h>

#include <filesystem>
#include <set>

#include "backup/private_server.h"
#include "os/files.h"

namespace pgdba::backup {

namespace {

// "pg_tblspc/OID" from PostgreSQL's error, or empty for another error. The private server has lc_messages = C.
std::string refused_link(std::string_view error) {
  constexpr std::string_view kRefusal = "could not create symbolic link \"";
  const size_t at = error.find(kRefusal);
  if (at == std::string_view::npos) return {};
  const std::string_view rest = error.substr(at + kRefusal.size());
  return std::string(rest.substr(0, rest.find('"')));
}

}  // namespace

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
  if (!later_tablespaces(restored, neighbors).empty()) {
    if (auto done = protect_tablespaces(restored); !done) return done;
  }
  Result<void> recovered = recover();
  std::error_code ignored;
  fs::permissions(restored + "/pg_tblspc", fs::perms::owner_write, fs::perm_options::add, ignored);
  const std::string link = recovered ? "" : refused_link(recovered.error().text);
  if (link.empty()) return recovered;
  const std::string later = "a tablespace was created after the backup, and recovery would overwrite ";
  for (const std::string& neighbor : neighbors) {
    std::error_code not_a_link;
    const fs::path location = fs::read_symlink(fs::path(neighbor) / link, not_a_link);
    if (not_a_link) continue;
    return fail(Errc::denied,
                fmt::format("{}the original cluster's files in {}; use a later backup or an earlier target", later,
                            location.string()));
  }
  return fail(Errc::denied, later + "the files at its original location; use a later backup or an earlier target");
}

Result<void> remove_dropped_tablespaces(PrivateServer& server, const std::string& data_dir) {
  const auto dropped = server.ask(
      "SELECT name FROM pg_ls_dir('pg_tblspc') AS name WHERE name NOT IN (SELECT oid::text FROM pg_tablespace)");
  if (!dropped) return tl::unexpected(dropped.error());
  for (size_t row = 0; row < dropped->size(); ++row) {
    const std::string link = fmt::format("{}/pg_tblspc/{}", data_dir, dropped->text(row, "name").value_or("?"));
    if (auto removed = os::remove_tree(link); !removed) return removed;  // it follows no link
  }
  return {};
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
