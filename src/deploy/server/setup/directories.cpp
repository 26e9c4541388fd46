#include "deploy/server/setup/directories.h"

#include <fmt/format.h>
#include <sys/stat.h>

#include "deploy/common/programs.h"
#include "deploy/server/setup/setup.h"
#include "os/durable.h"

namespace pgdba::deploy {

namespace {

bool directory_is_unused(const std::string& path) {
  int error = 0;
  std::vector<std::string> names = os::list_folder(path, &error);
  std::erase(names, "lost+found");
  return names.empty() && (error == 0 || error == ENOENT);
}

// Symbolic links are not followed, because the cluster's user could point them anywhere.
Result<void> restore_ownership(const std::string& path, const os::Identity& owner) {
  struct stat info{};
  if (::lstat(path.c_str(), &info) != 0 || info.st_uid == owner.uid || S_ISLNK(info.st_mode)) return {};
  const auto done = run_for_output({"chown", "-hR", fmt::format("{}:{}", owner.uid, owner.gid), path});
  if (!done) return std::unexpected(done.error());
  const os::ActAs act(owner);
  if (::chmod(path.c_str(), info.st_mode & 0700) != 0)
    return std::unexpected(os::errno_error("could not set the permissions of " + path));
  return {};
}

// The agent keeps its own files next to an adopted data directory.
Result<void> restore_adopted_directory(const NodeFile& node, const os::Identity& owner) {
  if (node.data_dir.empty() || !directory_is_unused(node.data_dir)) return {};
  for (const std::string& path : {os::folder_of(node.data_dir), node.data_dir, node.data_dir + ".pgdba"}) {
    if (!directory_is_unused(path)) continue;
    if (auto done = give_directory(path, 0700, owner); !done) return done;
  }
  return {};
}

}  // namespace

Result<bool> restore_directories(const NodeFile& node, const os::Identity& owner) {
  const bool lost = !os::exists(node.supervised()) && !os::exists(node.in_state("etcd/member/wal"));
  struct stat info{};
  Result<void> done;
  if (::stat(node.state().c_str(), &info) != 0 || info.st_uid != owner.uid)
    done = give_directory(os::real_path(node.state()), 0700, owner);
  for (const std::string& name : os::list_folder(node.state())) {
    if (done && name != "lost+found") done = restore_ownership(node.in_state(name.c_str()), owner);
  }
  if (done) done = make_state_directories(node, owner);
  if (done) done = restore_adopted_directory(node, owner);
  if (done && lost) done = stop_services(node, kAllServices, owner, 30s);
  return done.transform([&] { return lost; });
}

}  // namespace pgdba::deploy
