#include "pg/wal/wal_tail.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "os/files.h"
#include "pg/wal/wal_reader.h"

namespace pgdba::pg {

namespace {

class SegmentFiles {
 public:
  SegmentFiles(const Layout& layout, uint64_t size) : layout_(layout), size_(size) {}

  [[nodiscard]] std::string path(uint32_t timeline, uint64_t position) const {
    return layout_.in_data("pg_wal/" + wal_file_name(timeline, position / size_, size_));
  }

  // Whether the WAL from `start` on fills its segment and continues in the next one.
  bool crosses_segment(uint32_t timeline, uint64_t start) {
    const uint64_t next = next_segment(start);
    if (!has_page(timeline, next - kPageBytes, start)) return false;
    return start <= next - kPageBytes || start + read<uint32_t>(timeline, start) > next;  // xl_tot_len
  }

  // Adds the child's files that follow its first incomplete segment. The gap is no longer than the parent's last
  // record.
  void list_beyond_gap(const History& history, uint64_t end, std::vector<std::string>& out) {
    const uint32_t child = history.timeline;
    const uint64_t fork = history.ends.rbegin()->second.bytes;
    // An interrupted promotion leaves an empty timeline, so several ancestors can end at the fork.
    const auto ends_within_record = [&](const auto& ancestor) {
      return ancestor.second.bytes == fork && crosses_segment(ancestor.first, fork);
    };
    if (std::ranges::none_of(history.ends, ends_within_record)) return;
    const uint64_t limit = next_segment(fork + kLongestRecordBytes);
    uint64_t requested = next_segment(end);
    while (requested <= limit && has_page(child, requested - kPageBytes, end)) requested += size_;
    while (requested <= limit && !has_page(child, requested, end)) requested += size_;
    if (requested > limit) return;
    for (; has_page(child, requested, end); requested += size_) out.push_back(path(child, requested));
  }

  [[nodiscard]] const Result<void>& status() const { return status_; }

 private:
  static constexpr uint64_t kPageBytes = 8192;
  static constexpr uint64_t kLongestRecordBytes = 1 << 30;
  static constexpr uint64_t kTimelineOffset = 4;  // of xlp_tli
  static constexpr uint64_t kAddressOffset = 8;   // of xlp_pageaddr

  [[nodiscard]] uint64_t next_segment(uint64_t position) const { return (position / size_ + 1) * size_; }

  // A parent's abandoned segment can be recycled under the same number, so a page after `end` must also have the
  // timeline's ID. The page that contains `end` may have been begun by the parent.
  bool has_page(uint32_t timeline, uint64_t page, uint64_t end) {
    return read<uint64_t>(timeline, page + kAddressOffset) == page &&
           (page < end || read<uint32_t>(timeline, page + kTimelineOffset) == timeline);
  }

  // A missing file reads as zeros.
  template <class T>
  T read(uint32_t timeline, uint64_t position) {
    const std::string name = path(timeline, position);
    const os::Fd file(::open(name.c_str(), O_RDONLY | O_CLOEXEC));
    T value = 0;
    if (file ? ::pread(file.get(), &value, sizeof value, static_cast<off_t>(position % size_)) < 0 : errno != ENOENT)
      status_ = os::fail_errno(Errc::unavailable, "could not read " + name);
    return value;
  }

  const Layout& layout_;
  uint64_t size_;
  Result<void> status_;
};

}  // namespace

Result<WalTail> read_wal_tail(const Layout& layout, uint64_t segment_size, const std::vector<History>& histories,
                              model::Position end) {
  SegmentFiles files(layout, segment_size);
  WalTail tail;
  uint32_t visible = end.timeline;  // recovery reads the file of the newest timeline that has one
  for (const History& history : histories) {
    if (history.ends.empty()) continue;
    const Lsn fork = history.ends.rbegin()->second;
    if (fork == end.lsn && os::target_exists(files.path(history.timeline, fork.bytes))) visible = history.timeline;
    if (fork == end.lsn || history.timeline == end.timeline)
      files.list_beyond_gap(history, end.lsn.bytes, tail.beyond_gap);
  }
  tail.incomplete_record = visible == end.timeline && files.crosses_segment(end.timeline, end.lsn.bytes);
  return files.status().transform([&] { return tail; });
}

}  // namespace pgdba::pg
