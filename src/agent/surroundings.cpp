#include "agent/surroundings.h"

#include <sys/stat.h>
#include <sys/statvfs.h>

#include <chrono>
#include <filesystem>
#include <set>

#include "base/human.h"

namespace pgdba::agent {

namespace {

void add_disk(std::string place, const std::string& directory, std::set<dev_t>& seen, Surroundings& out) {
  struct stat info{};
  struct statvfs disk{};
  if (::stat(directory.c_str(), &info) != 0 || seen.contains(info.st_dev) || ::statvfs(directory.c_str(), &disk) != 0)
    return;
  seen.insert(info.st_dev);
  out.disks.push_back(
      {std::move(place), uint64_t{disk.f_bavail} * disk.f_frsize, uint64_t{disk.f_blocks} * disk.f_frsize});
}

}  // namespace

Surroundings look_around(const pg::Layout& layout) {
  Surroundings out;
  std::set<dev_t> seen;
  add_disk("data", layout.data_dir, seen, out);
  add_disk("wal", layout.in_data("pg_wal"), seen, out);
  std::error_code problem;
  for (std::filesystem::directory_iterator at(layout.in_data("pg_tblspc"), problem), end; !problem && at != end;
       at.increment(problem)) {
    add_disk(at->path().filename().string(), at->path().string(), seen, out);
  }
  struct stat backup{};
  if (::stat(layout.last_backup().c_str(), &backup) == 0) out.backup = WallTime{std::chrono::seconds(backup.st_mtime)};
  return out;
}

model::Conditions full_disk_problems(const Surroundings& surroundings) {
  constexpr uint64_t kTwoSegments = 32ULL << 20;
  model::Conditions out;
  for (const wire::Disk& disk : surroundings.disks) {
    if (disk.free >= kTwoSegments || disk.free >= disk.size / 10) continue;
    const std::string name = disk.place == "data" ? "data" : disk.place == "wal" ? "WAL" : "tablespace " + disk.place;
    out.push_back(model::condition("disk_full", name, human_bytes(disk.free), human_bytes(disk.size)));
  }
  return out;
}

}  // namespace pgdba::agent
