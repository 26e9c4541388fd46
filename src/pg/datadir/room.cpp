#include "pg/datadir/room.h"

#include <fmt/format.h>
#include <linux/magic.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>

#include <filesystem>

namespace pgdba::pg {

namespace {

namespace fs = std::filesystem;

uint64_t directory_size(const std::string& directory) {
  uint64_t bytes = 0;
  std::error_code error;
  for (fs::recursive_directory_iterator at(directory, fs::directory_options::skip_permission_denied, error), end;
       !error && at != end; at.increment(error)) {
    struct stat info{};
    if (::lstat(at->path().c_str(), &info) == 0) bytes += static_cast<uint64_t>(info.st_blocks) * 512;
  }
  return bytes;
}

std::string in_mb(uint64_t bytes) {
  return fmt::format("{} MB", bytes >> 20);
}

}  // namespace

Result<void> room_for(const std::string& data_dir, uint64_t need) {
  // On a compressing file system, file sizes do not indicate disk usage.
  constexpr long kZfs = 0x2fc12fc1;
  struct statfs kind{};
  if (::statfs(data_dir.c_str(), &kind) == 0 && (kind.f_type == kZfs || kind.f_type == BTRFS_SUPER_MAGIC)) return {};
  struct statvfs disk{};
  if (::statvfs(data_dir.c_str(), &disk) != 0) return {};
  const uint64_t unused = static_cast<uint64_t>(disk.f_bavail) * disk.f_frsize;
  if (unused >= need) return {};
  const uint64_t old = directory_size(data_dir);
  if (unused + old >= need) return {};
  return fail(Errc::unavailable,
              fmt::format("not enough disk space for a clone: the source has {}, but the disk of {} would have only {} "
                          "free after removing the current data; nothing was deleted",
                          in_mb(need), data_dir, in_mb(unused + old)));
}

bool space_is_low(const std::string& directory) {
  std::error_code error;
  const fs::space_info space = fs::space(directory, error);
  return error || space.available < (uint64_t{1} << 30);
}

}  // namespace pgdba::pg
