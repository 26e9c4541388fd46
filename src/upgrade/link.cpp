// A standby's part: it repeats pg_upgrade's hard links with its own files, and copies the rest from the primary.
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/human.h"
#include "upgrade/transfer.h"

namespace pgdba::upgrade {

namespace {

// Whether the local file equals the primary's, after appending the empty pages that it lacks.
bool match_size(const std::string& path, const ManifestEntry& entry) {
  struct stat info{};
  if (::lstat(path.c_str(), &info) != 0 || !S_ISREG(info.st_mode)) return false;
  const auto size = static_cast<uint64_t>(info.st_size);
  return size == entry.size ||
         (size >= entry.used && size < entry.size && ::truncate(path.c_str(), static_cast<off_t>(entry.size)) == 0);
}

Result<void> build_directory(const Workspace& work, const std::vector<ManifestEntry>& manifest, Transfer& transfer) {
  struct stat old_directory{};
  if (::stat(work.layout.data_dir.c_str(), &old_directory) != 0)
    return os::fail_errno(Errc::unavailable, work.layout.data_dir);
  ::umask(~old_directory.st_mode & 0077);  // keeps group access
  if (::mkdir(work.new_data().c_str(), 0777) != 0) return os::fail_errno(Errc::unavailable, work.new_data());
  uint64_t linked = 0, copied = 0;
  for (const ManifestEntry& entry : manifest) {
    const std::string path = work.new_data() + "/" + entry.path, old_path = work.layout.in_data(entry.old_path);
    int result = 0;
    if (entry.kind == ManifestEntry::Kind::directory) {
      result = ::mkdir(path.c_str(), 0777);
    } else if (entry.kind == ManifestEntry::Kind::tablespace) {
      result = ::symlink(os::real_path(old_path).c_str(), path.c_str());
    } else if (match_size(old_path, entry)) {
      result = ::link(old_path.c_str(), path.c_str());
      linked += entry.size;
    } else {
      if (auto queued = transfer.copy(entry); !queued) return queued;
      copied += entry.size;
    }
    if (result != 0) return os::fail_errno(Errc::unavailable, "could not create " + path);
  }
  return transfer.flush().transform(
      [&] { backup::say(fmt::format("linked {} and copied {}", human_bytes(linked), human_bytes(copied))); });
}

}  // namespace

Result<void> link_job(Job& job, const jobs::Link& order) {
  const Workspace work(job.layout);
  auto transfer = Transfer::open(job, order.source_url, order.token);
  if (!transfer) return std::unexpected(transfer.error());
  const auto manifest = transfer->fetch_manifest();
  if (!manifest) return std::unexpected(manifest.error());
  auto done = work.create();
  if (done) done = work.begin(order.to);
  if (done) done = build_directory(work, *manifest, *transfer);
  if (done) done = work.seal(order.id);
  return done;
}

}  // namespace pgdba::upgrade
