#include "deploy/process/tablespaces.h"

#include <fmt/format.h>
#include <sys/stat.h>

#include <algorithm>
#include <filesystem>
#include <map>
#include <set>

#include "base/text.h"
#include "os/files.h"
#include "pg/datadir/control.h"
#include "pg/datadir/elsewhere.h"
#include "pg/datadir/marks.h"

namespace pgdba::deploy {

namespace {

using Place = std::pair<dev_t, ino_t>;  // identifies the directory regardless of its path

struct Tablespace {
  std::string directory;
  Place place;
};

pg::Layout layout_of(const ClusterFile& cluster, const std::string& node) {
  return pg::Layout::beside(cluster.data_dir(node), cluster.socket_dir(node));
}

std::map<std::string, Tablespace> tablespaces_of(const ClusterFile& cluster, const std::string& node) {
  std::map<std::string, Tablespace> out;
  const std::string directory = cluster.data_dir(node) + "/pg_tblspc";
  for (const std::string& oid : os::list_folder(directory)) {
    std::error_code error;
    const std::string target = std::filesystem::read_symlink(directory + "/" + oid, error).string();
    struct stat info{};
    if (error || ::stat(target.c_str(), &info) != 0) continue;
    out[oid] = {target, {info.st_dev, info.st_ino}};
  }
  return out;
}

// The node that wrote last as a primary; a former one that was never started again is on an older timeline.
std::string last_primary(const ClusterFile& cluster) {
  using model::ControlState;
  std::string out;
  uint32_t newest = 0;
  for (const auto& node : cluster.nodes) {
    auto control = pg::glance_at_control(cluster.data_dir(node.name));
    if (!control || control->state == ControlState::unknown || control->state == ControlState::shut_down_in_recovery ||
        control->state == ControlState::in_archive_recovery || control->timeline < newest) {
      continue;
    }
    out = control->timeline > newest ? node.name : std::string();
    newest = control->timeline;
  }
  return out;
}

}  // namespace

SharedTablespaces find_shared_tablespaces(const ClusterFile& cluster) {
  SharedTablespaces out;
  std::map<std::string, std::map<std::string, Tablespace>> all;
  std::map<Place, int> users;
  for (const auto& node : cluster.nodes) {
    all[node.name] = tablespaces_of(cluster, node.name);
    std::set<Place> places;
    for (const auto& [oid, tablespace] : all[node.name]) places.insert(tablespace.place);
    for (const Place& place : places) ++users[place];
  }
  std::set<std::string> directories;
  for (const auto& [node, tablespaces] : all) {
    for (const auto& [oid, tablespace] : tablespaces) {
      if (users[tablespace.place] > 1) directories.insert(tablespace.directory);
    }
  }
  if (directories.empty()) return out;
  out.directories.assign(directories.begin(), directories.end());
  out.keeper = last_primary(cluster);
  if (out.keeper.empty()) return out;
  for (const auto& node : cluster.nodes) {
    if (node.name == out.keeper || !os::exists(cluster.data_dir(node.name) + "/PG_VERSION")) continue;
    // Includes a node that has not replayed the creation yet, and would then link to the keeper's directory.
    const auto& own = all[node.name];
    const bool apart = std::ranges::all_of(all[out.keeper], [&](const auto& kept) {
      auto copy = own.find(kept.first);
      return copy != own.end() && users[copy->second.place] == 1;
    });
    if (!apart) out.others.push_back(node.name);
  }
  return out;
}

Result<void> order_own_tablespaces(const ClusterFile& cluster, const SharedTablespaces& shared) {
  for (const std::string& node : shared.others) {
    auto marked = pg::mark_unusable(
        layout_of(cluster, node),
        fmt::format("its tablespaces were in directories of {} ({})", shared.keeper, join(shared.directories, ", ")));
    if (!marked) return marked;
  }
  return {};
}

Result<std::vector<std::string>> remove_outside(const ClusterFile& cluster) {
  std::set<std::string> out;
  const std::string root = os::real_path(cluster.root) + "/";
  for (const auto& node : cluster.nodes) {
    const pg::Layout layout = layout_of(cluster, node.name);
    auto left = pg::remove_elsewhere(layout);
    if (!left) return left;
    for (const std::string& path : *left) {
      if (!os::real_path(path).starts_with(root)) out.insert(path);
    }
    if (auto opened = pg::allow_tablespaces(layout, true, false); !opened) return std::unexpected(opened.error());
  }
  return std::vector<std::string>(out.begin(), out.end());
}

}  // namespace pgdba::deploy
