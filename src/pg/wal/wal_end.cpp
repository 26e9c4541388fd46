#include "pg/wal/wal_end.h"

#include <fmt/format.h>

#include <algorithm>
#include <limits>
#include <ranges>

#include "os/files.h"
#include "pg/wal/wal_reader.h"

namespace pgdba::pg {

namespace {

// Of the record that follows `position`.
uint32_t timeline_after(const History& history, uint64_t position) {
  const auto ancestor = std::ranges::find_if(history.ends, [&](const auto& end) { return position < end.second.bytes; });
  return ancestor == history.ends.end() ? history.timeline : ancestor->first;
}

class WalEndSearch {
 public:
  WalEndSearch(const Layout& layout, const ControlData& control, const std::atomic<bool>& stop)
      : layout_(layout),
        segment_size_(control.segment_size),
        min_recovery_timeline_(control.min_recovery_timeline),
        stop_(stop),
        reader_(segment_size_, [this](uint32_t, uint64_t segment) { return locate(segment); }),
        end_{control.file.timeline, control.redo} {
    reader_.seek(end_.lsn.bytes);
  }

  Result<WalEnd> run(const std::vector<History>& histories) {
    for (bool entered = true; entered;) {
      const auto required = std::ranges::find_if(histories, [&](const History& each) { return is_required(each); });
      if (required != histories.end()) {
        read_until(required->ends.at(end_.timeline).bytes);
        entered = enter(*required);
      } else {
        read_until(std::numeric_limits<uint64_t>::max());
        entered = std::ranges::any_of(histories | std::views::reverse, [&](const History& each) { return enter(each); });
      }
    }
    if (stop_) return fail(Errc::cancelled, "reading WAL was cancelled");
    if (reader_.error()) return std::unexpected(*reader_.error());
    if (end_.records == 0)
      return fail(Errc::invalid, fmt::format("no valid WAL record at the redo point {}", format_lsn(end_.lsn)));
    const auto tail = read_wal_tail(layout_, segment_size_, histories, {0, end_.timeline, end_.lsn});
    if (!tail) return std::unexpected(tail.error());
    end_.tail = *tail;
    return end_;
  }

 private:
  // Whether recovery must leave the current timeline by this history. pg_rewind can keep the WAL that it has undone.
  [[nodiscard]] bool is_required(const History& history) const {
    const auto fork = history.ends.find(end_.timeline);
    return history.timeline == min_recovery_timeline_ && fork != history.ends.end() && fork->second >= end_.lsn;
  }

  void read_until(uint64_t limit) {
    reader_.use(end_.timeline);
    for (; !stop_ && reader_.end() < limit && reader_.step(); ++end_.records) end_.lsn = Lsn{reader_.end()};
  }

  [[nodiscard]] std::string path(uint32_t timeline, uint64_t segment) const {
    return layout_.in_data("pg_wal/" + wal_file_name(timeline, segment, segment_size_));
  }

  // The first segment of a timeline begins with a copy of its parent's WAL. The parent's own file has been renamed to
  // .partial after a promotion with archiving, and is incomplete or missing on a standby that has read the archive.
  [[nodiscard]] std::string locate(uint64_t segment) const {
    if (entering_ == nullptr) return path(end_.timeline, segment);
    uint32_t child = entering_->timeline;
    for (const auto& [timeline, end] : entering_->ends | std::views::reverse) {
      if (end.bytes / segment_size_ <= segment && os::target_exists(path(child, segment))) return path(child, segment);
      if (timeline == end_.timeline) return segment < end.bytes / segment_size_ ? path(timeline, segment) : "";
      child = timeline;
    }
    return "";
  }

  // Advances to the first record of a later timeline of this history, if WAL is continuous up to it. A history that
  // leaves the current timeline before the end of its WAL is not followed (R3).
  bool enter(const History& history) {
    const auto fork = history.ends.find(end_.timeline);
    if (history.timeline <= end_.timeline || fork == history.ends.end() || fork->second < end_.lsn) return false;
    entering_ = &history;
    reader_.use(history.timeline);
    uint64_t records = 1;
    while (!stop_ && reader_.end() < fork->second.bytes && reader_.step()) ++records;
    const bool entered = reader_.end() == fork->second.bytes && reader_.step();
    entering_ = nullptr;
    if (entered) end_ = {timeline_after(history, fork->second.bytes), Lsn{reader_.end()}, end_.records + records};
    if (reader_.end() != end_.lsn.bytes) reader_.seek(end_.lsn.bytes);
    return entered;
  }

  const Layout& layout_;
  uint64_t segment_size_;
  uint32_t min_recovery_timeline_;
  const std::atomic<bool>& stop_;
  const History* entering_ = nullptr;
  WalReader reader_;
  WalEnd end_;
};

}  // namespace

Result<WalEnd> find_wal_end(const Layout& layout, const ControlData& control, const std::vector<History>& histories,
                            const std::atomic<bool>& stop) {
  return WalEndSearch(layout, control, stop).run(histories);
}

}  // namespace pgdba::pg
