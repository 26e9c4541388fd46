#include "pg/wal/known_histories.h"

#include <sys/stat.h>

#include <algorithm>
#include <chrono>
#include <optional>

#include "base/time.h"

namespace pgdba::pg {

namespace {

// The inode and change time of a file or directory.
using Stamp = std::pair<ino_t, std::chrono::nanoseconds>;

// None: it cannot be seen, or has just changed. A second change within one tick of the clock would leave the stamp as
// it is.
std::optional<Stamp> settled_stamp(const std::string& path) {
  struct stat info{};
  if (::stat(path.c_str(), &info) != 0) return std::nullopt;
  const std::chrono::nanoseconds changed =
      std::chrono::seconds(info.st_ctim.tv_sec) + std::chrono::nanoseconds(info.st_ctim.tv_nsec);
  const Duration tick = info.st_ctim.tv_nsec == 0 ? 2000ms : 30ms;  // some file systems count whole seconds
  if (std::chrono::system_clock::now().time_since_epoch() < changed + tick) return std::nullopt;
  return Stamp{info.st_ino, changed};
}

struct KnownFile {
  std::optional<Stamp> stamp;
  std::shared_ptr<const History> history;
};
using KnownFiles = std::map<uint32_t, KnownFile>;

Result<KnownFiles> read_changed(const Layout& layout, const std::set<uint32_t>& listed, const KnownFiles& before) {
  KnownFiles out;
  for (const uint32_t timeline : listed) {
    const std::optional<Stamp> stamp = settled_stamp(history_path(layout, timeline));
    const auto known = before.find(timeline);
    if (known != before.end() && stamp && stamp == known->second.stamp) {
      out.insert(*known);
      continue;
    }
    auto read = read_history(layout, timeline);
    if (!read) return std::unexpected(read.error());
    std::optional<History>& history = *read;
    if (!history) continue;
    const bool same = known != before.end() && known->second.history->ends == history->ends;
    out[timeline] = {stamp, same ? known->second.history : std::make_shared<const History>(std::move(*history))};
  }
  return out;
}

std::shared_ptr<const Histories> gather(const KnownFiles& files, std::set<uint32_t> listed) {
  auto out = std::make_shared<Histories>();
  out->files = std::move(listed);
  for (const auto& [timeline, file] : files) out->all.push_back(*file.history);
  out->starts = timeline_starts(out->all);
  return out;
}

}  // namespace

struct KnownHistories::Reading {
  std::optional<Stamp> directory;
  KnownFiles files;
  std::shared_ptr<const Histories> histories = gather({}, {});
};

Result<std::shared_ptr<const Histories>> KnownHistories::read(const Layout& layout) {
  std::unique_lock lock(mutex_);
  const std::shared_ptr<const Reading> before = last_ ? last_ : std::make_shared<const Reading>();
  lock.unlock();
  const std::optional<Stamp> directory = settled_stamp(layout.in_data("pg_wal"));
  if (directory && directory == before->directory) return before->histories;
  const std::vector<uint32_t> numbers = timelines_with_file(layout);
  const std::set<uint32_t> listed(numbers.begin(), numbers.end());
  auto files = read_changed(layout, listed, before->files);
  if (!files) return std::unexpected(files.error());
  const bool same =
      listed == before->histories->files && std::ranges::equal(*files, before->files, [](const auto& x, const auto& y) {
        return x.second.history == y.second.history;
      });
  std::shared_ptr<const Histories> histories = same ? before->histories : gather(*files, listed);
  // pg_rewind creates a file long before it writes the contents, which does not change the directory.
  const bool complete = std::ranges::all_of(
      *files, [](const auto& file) { return file.second.stamp && !file.second.history->ends.empty(); });
  lock.lock();
  last_ = std::make_shared<const Reading>(Reading{complete ? directory : std::nullopt, std::move(*files), histories});
  return histories;
}

}  // namespace pgdba::pg
