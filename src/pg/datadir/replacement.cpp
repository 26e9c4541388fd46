#include "pg/datadir/replacement.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <filesystem>
#include <vector>

#include "os/durable.h"
#include "os/identity.h"

namespace pgdba::pg {

namespace {

bool outlives_data(const std::string& name) {
  return name.starts_with("backup") || name.starts_with("postgresql.log") || name == "agent.lock" || name == "run" ||
         name == "format" || name == "programs";
}

Result<void> keep_aside(const Layout& layout, const std::string& kept) {
  std::error_code error;
  std::filesystem::create_directories(kept, error);
  if (error) return fail(Errc::unavailable, fmt::format("cannot create {}: {}", kept, error.message()));
  if (auto synced = os::fsync_folder(kept_data(layout)); !synced) return synced;
  // An agent that starts in between makes an empty data directory again.
  if (!os::target_exists(kept + "/data")) {
    // A member that was down during the restore has not been checked.
    if (auto movable = check_data_movable(layout); !movable) return movable;
    if (auto moved = os::rename_durably(layout.data_dir, kept + "/data"); !moved) return moved;
  }
  for (const std::string& name : os::list_folder(layout.state_dir)) {
    if (outlives_data(name) || os::target_exists(fmt::format("{}/{}", kept, name))) continue;
    if (auto moved = os::rename_durably(layout.in_state(name), fmt::format("{}/{}", kept, name)); !moved) return moved;
  }
  for (const std::string& left : {layout.state_dir, os::folder_of(layout.data_dir)}) {
    if (auto synced = os::fsync_folder(left); !synced) return synced;
  }
  return {};
}

}  // namespace

Result<void> check_data_movable(const Layout& layout) {
  struct statx data{};
  const bool known = ::statx(AT_FDCWD, layout.data_dir.c_str(), AT_SYMLINK_NOFOLLOW, STATX_TYPE, &data) == 0;
  const bool fixed = known && (S_ISLNK(data.stx_mode) || (data.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0);
  if (!fixed && ::access(os::folder_of(layout.data_dir).c_str(), W_OK) == 0) return {};
  return fail(
      Errc::denied,
      fmt::format(
          "{0} cannot be moved aside: it is a symbolic link or a mount point, or its parent directory is not "
          "writable. Stop this member's agent, set postgresql.data_dir to {1}/pgdata, and start the agent "
          "again after running as root: cd '{1}' && install -d -m 700 -o {2} pgdata && find . -mindepth 1 "
          "-maxdepth 1 ! -name pgdata ! -name lost+found -exec mv -t pgdata {{}} + && mv '{3}' pgdata.pgdba"
          "\nIn a cluster of `pgdba up`, which keeps its own data_dir, put the directory itself at {0} instead.",
          layout.data_dir, os::real_path(layout.data_dir), os::current_identity().user, layout.state_dir));
}

Result<void> replace_data(const Layout& layout, const std::string& id, bool source) {
  // The marker file outlives the kept data, because an etcd restored from a snapshot may repeat the order.
  const std::string mark = layout.in_state("backup.replaced." + id);
  if (!os::target_exists(mark)) {
    if (source && !os::target_exists(staged_data(layout, id)))
      return fail(Errc::not_found, "the restored data is missing; see docs/backup.md for how to cancel the restore");
    if (auto kept = keep_aside(layout, kept_data(layout) + "/" + id); !kept) return kept;
    if (auto marked = os::write_durably(mark, ""); !marked) return marked;
  }
  return os::target_exists(staged_data(layout, id)) ? os::rename_durably(staged_data(layout, id), layout.data_dir)
                                                    : Result<void>();
}

Result<void> discard_staged(const Layout& layout) {
  for (const std::string& name : os::list_folder(layout.state_dir)) {
    if (!layout.in_state(name).starts_with(staged_data(layout, ""))) continue;
    // Half of it must never stand under its name.
    const std::string rubbish = layout.in_state("backup.discarded");
    std::error_code error;
    std::filesystem::remove_all(rubbish, error);
    if (auto moved = os::rename_durably(layout.in_state(name), rubbish); !moved) return moved;
    std::filesystem::remove_all(rubbish, error);
    if (error) return fail(Errc::unavailable, fmt::format("cannot remove {}: {}", rubbish, error.message()));
  }
  return {};
}

}  // namespace pgdba::pg
