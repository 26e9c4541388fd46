#include "upgrade/workspace.h"

#include <fmt/format.h>
#include <sys/stat.h>

#include <csignal>
#include <filesystem>
#include <set>

#include "base/text.h"
#include "os/durable.h"
#include "os/process.h"
#include "pg/actions.h"
#include "pg/datadir/elsewhere.h"

namespace pgdba::upgrade {

namespace fs = std::filesystem;

namespace {

// A file of another owner cannot be linked.
void link_or_copy(const fs::path& from, const fs::path& to, std::error_code& error) {
  fs::create_hard_link(from, to, error);
  if (error) fs::copy(from, to, fs::copy_options::copy_symlinks, error);
}

Result<void> carry_over(const fs::path& from, const fs::path& to) {
  std::error_code error;
  if (!fs::is_directory(fs::symlink_status(from, error))) {
    link_or_copy(from, to, error);
  } else if (fs::create_directory(to, from, error)) {
    for (fs::recursive_directory_iterator entry(from, error), end; !error && entry != end; entry.increment(error)) {
      const fs::path target = to / entry->path().lexically_relative(from);
      if (fs::is_directory(entry->symlink_status(error))) {
        fs::create_directory(target, entry->path(), error);
      } else {
        link_or_copy(entry->path(), target, error);
      }
      if (error) break;
    }
  }
  if (error) return fail(Errc::unavailable, fmt::format("could not copy {}: {}", from.string(), error.message()));
  return {};
}

}  // namespace

bool is_cluster_entry(const std::string& name) {
  static const std::set<std::string> kNames = {
      "PG_VERSION",   "base",        "global",      "pg_commit_ts", "pg_dynshmem",  "pg_logical",
      "pg_multixact", "pg_notify",   "pg_replslot", "pg_serial",    "pg_snapshots", "pg_stat",
      "pg_stat_tmp",  "pg_subtrans", "pg_tblspc",   "pg_twophase",  "pg_wal",       "pg_xact"};
  return kNames.contains(name);
}

bool is_carried_over(const std::string& name) {
  static const std::set<std::string> kObsolete = {"pgdba.timelines",      "pgdba.novote",       "pgdba.initdb",
                                                  "patroni.dynamic.json", "current_logfiles",   "backup_manifest",
                                                  "lost+found",           "pg_upgrade_output.d"};
  return !is_cluster_entry(name) && !kObsolete.contains(name) && !name.starts_with("postmaster.") &&
         !name.ends_with(".signal") && !name.starts_with("backup_label") && !name.starts_with("tablespace_map");
}

std::map<std::string, std::string> tablespaces_of(const std::string& data_dir) {
  std::map<std::string, std::string> out;
  const std::string links = data_dir + "/pg_tblspc/";
  for (const std::string& oid : os::list_folder(links)) {
    std::error_code not_a_link;
    const fs::path location = fs::read_symlink(links + oid, not_a_link);
    if (!not_a_link) out[oid] = location.is_absolute() ? location.string() : os::real_path(links + oid);
  }
  return out;
}

std::string version_directory(const std::string& location, int major) {
  for (const std::string& name : os::list_folder(location)) {
    if (name.starts_with(fmt::format("PG_{}_", major))) return fmt::format("{}/{}", location, name);
  }
  return {};
}

Result<void> check_tablespaces_unused(const std::string& data_dir, int major) {
  for (const auto& [oid, location] : tablespaces_of(data_dir)) {
    if (const std::string used = version_directory(location, major); !used.empty())
      return fail(Errc::denied, used + " already exists; remove it if no server uses it");
  }
  return {};
}

Result<void> Workspace::create() const {
  return remove().and_then([&] { return os::make_private_folder(root); }).and_then([&] {
    return os::fsync_folder(layout.state_dir);
  });
}

// The mark lists the directories that this member owns, because a new subdirectory invalidates their tokens.
Result<void> Workspace::begin(int major) const {
  if (auto unused = check_tablespaces_unused(layout.data_dir, major); !unused) return unused;
  return os::write_durably(began_mark(), join(pg::own_elsewhere(layout).value_or(std::vector<std::string>()), "\n"));
}

Result<void> Workspace::seal(const std::string& id) const {
  const pg::Layout staged{new_data(), layout.state_dir, layout.run_dir};
  for (const std::string& name : os::list_folder(staged.data_dir)) {
    if (is_cluster_entry(name)) continue;
    if (auto removed = os::remove_tree(staged.in_data(name)); !removed) return removed;
  }
  for (const std::string& name : os::list_folder(layout.data_dir)) {
    if (!is_carried_over(name)) continue;
    if (auto copied = carry_over(layout.in_data(name), staged.in_data(name)); !copied) return copied;
  }
  auto done =
      os::write_durably(staged.standby_signal(), "").and_then([&] { return pg::record_timeline(staged, 1, id); });
  for (const auto& tablespace : tablespaces_of(staged.data_dir)) {
    if (done) done = os::FileSystem(tablespace.second).sync();
  }
  return done.and_then([&] { return os::FileSystem(root).sync(); });
}

// Servers get a fast shutdown first, because crash recovery would empty the unlogged tables.
Result<void> Workspace::stop_processes() const {
  const os::NodeMark mark{fmt::format("{}={}", kProcessMarker, root), os::real_path(new_data())};
  std::vector<os::ProcessId> signaled;
  const std::vector<os::ProcessStat> found = os::find_node(mark);
  for (const os::ProcessStat& process : found) {
    const auto parent = os::read_stat(process.parent);
    if (parent && parent->name == "postgres") continue;
    if (os::send_signal(process.id, process.name == "postgres" ? SIGINT : SIGKILL)) signaled.push_back(process.id);
  }
  if (found.empty()) return {};
  os::wait_gone(signaled, 10s);
  return os::kill_node(mark, 30s).transform([](const auto&) {});
}

Result<void> Workspace::remove() const {
  if (!os::exists(root)) return {};
  ::chmod((old_data() + "/pg_tblspc").c_str(), 0700);  // see pg::allow_tablespaces()
  return stop_processes().and_then([&] { return os::remove_tree(root); });
}

}  // namespace pgdba::upgrade
