#include "backup/tablespace_guard.h"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>

#include "backup/private_server.h"
#include "os/files.h"

namespace pgdba::backup {

namespace {

// A refused replay has already created the empty subdirectory for its version.
bool is_unused_location(const std::string& location) {
  const auto is_leftover = [&](const std::string& name) {
    int error = 0;
    return name == "lost+found" ||
           (name.starts_with("PG_") && os::list_folder(location + "/" + name, &error).empty() && error == 0);
  };
  int error = 0;
  return std::ranges::all_of(os::list_folder(location, &error), is_leftover) && error == 0;
}

bool has_tablespace_in(const std::string& data_dir, const std::string& location) {
  return std::ranges::any_of(os::list_folder(data_dir + "/pg_tblspc"), [&](const std::string& oid) {
    return os::real_path(fmt::format("{}/pg_tblspc/{}", data_dir, oid)) == os::real_path(location);
  });
}

}  // namespace

Result<void> protect_tablespaces(const std::string& restored) {
  namespace fs = std::filesystem;
  const std::string links = restored + "/pg_tblspc";
  std::error_code error;
  fs::permissions(links, fs::perms::owner_write, fs::perm_options::remove, error);
  if (error) return fail(Errc::denied, fmt::format("could not change the mode of {}: {}", links, error.message()));
  return {};
}

void unprotect_tablespaces(const std::string& restored) {
  allow_writes_below({restored + "/pg_tblspc"});
}

// The private server has lc_messages = C: `CONTEXT:  WAL redo at 0/3000060 for Tablespace/CREATE: 16384 "/path"`.
std::optional<std::string> refused_tablespace(const PrivateServer& server) {
  const std::string log = server.server_log();
  const size_t record = log.rfind("for Tablespace/CREATE: ");
  if (record == std::string::npos) return std::nullopt;
  const std::string line = log.substr(record, log.find('\n', record) - record);
  const size_t begin = line.find('"') + 1;
  return line.substr(begin, line.rfind('"') - begin);
}

Result<void> prepare_tablespace_locations(const std::vector<std::string>& locations,
                                          const std::vector<std::string>& neighbors) {
  for (const std::string& location : locations) {
    if (location.empty()) continue;  // inside pg_tblspc
    const auto refuse = [&](const std::string& why) {
      return fail(Errc::denied, fmt::format("cannot replay CREATE TABLESPACE into {}: {}; use a later backup or an "
                                            "earlier target",
                                            location, why));
    };
    for (const std::string& neighbor : neighbors) {
      if (has_tablespace_in(neighbor, location)) return refuse(neighbor + " uses it");
    }
    if (auto made = os::exists(location) ? Result<void>() : os::make_private_folder(location); !made)
      return refuse(made.error().text);
    if (!is_unused_location(location)) return refuse("it is not an empty directory");
  }
  return {};
}

Result<void> remove_dropped_tablespaces(PrivateServer& server, const std::string& data_dir) {
  const auto dropped = server.ask(
      "SELECT name FROM pg_ls_dir('pg_tblspc') AS name WHERE name NOT IN (SELECT oid::text FROM pg_tablespace)");
  if (!dropped) return std::unexpected(dropped.error());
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
