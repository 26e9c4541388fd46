#include "backup/stop_search.h"

#include <fmt/format.h>

#include <algorithm>
#include <limits>

#include "pg/wal/wal_reader.h"

namespace pgdba::backup {

namespace {

enum class Verdict { skip, candidate, stop_after, stop_before };

Verdict judge_record(const pg::WalReader& record, const RecoveryTarget& target, uint64_t consistent) {
  switch (target.kind) {
    case RecoveryTarget::Kind::time: {
      const auto time = record.transaction_time();
      return !time ? Verdict::skip : *time <= target.time ? Verdict::candidate : Verdict::stop_before;
    }
    case RecoveryTarget::Kind::lsn:
      if (record.start() < target.lsn.bytes) return Verdict::candidate;
      return record.start() == target.lsn.bytes && record.is_commit() ? Verdict::stop_after : Verdict::stop_before;
    case RecoveryTarget::Kind::name:
      return record.start() >= consistent && record.restore_point() == target.name ? Verdict::stop_after
                                                                                   : Verdict::skip;
    case RecoveryTarget::Kind::latest:
    case RecoveryTarget::Kind::backup: break;
  }
  return Verdict::candidate;
}

// The index in route.files at which the search starts. Only an estimate: the repository may have another clock.
size_t first_guess(const WalRoute& route, const RecoveryTarget& target) {
  size_t index = route.files.size();
  if (target.kind == RecoveryTarget::Kind::name) index = 0;
  if (target.kind == RecoveryTarget::Kind::lsn)
    index = std::max(target.lsn.bytes / route.segment_size, route.first) - route.first;
  if (target.kind == RecoveryTarget::Kind::time) {
    const auto later = [&](const WalRoute::File& file) { return file.archived + 1s > target.time; };
    index = static_cast<size_t>(std::ranges::find_if(route.files, later) - route.files.begin());
  }
  return std::min(index, route.files.size() - 1);
}

class RouteScanner {
 public:
  RouteScanner(const WalRoute& route, const RecoveryTarget& target, uint64_t consistent, const FetchSegment& fetch)
      : route_(route),
        target_(target),
        consistent_(consistent),
        fetch_(fetch),
        reader_(route.segment_size, [this](uint32_t, uint64_t segment) { return locate(segment); }) {
    reader_.use(route.timeline);
  }

  // Reads from this file of the route until the target, or until the records that the previous call has read.
  Result<void> scan(size_t index) {
    const uint64_t until = lowest_;
    const uint64_t records_before = reader_.records();
    at_end_ = false;
    const bool positioned = reader_.seek_segment(route_.first + index);
    while (positioned && reader_.step()) {
      if (reader_.start() >= until) return {};
      lowest_ = std::min(lowest_, reader_.start());
      const Verdict verdict = judge_record(reader_, target_, consistent_);
      if (verdict == Verdict::candidate || verdict == Verdict::stop_after)
        result_.last = WalRecord{reader_.start(), reader_.end()};
      if (verdict != Verdict::stop_before && verdict != Verdict::stop_after) continue;
      if (reader_.start() < consistent_)
        return fail(Errc::invalid, fmt::format("the backup ended after {}", describe(target_)));
      result_.reached = true;
      return {};
    }
    if (failure_) return std::unexpected(*failure_);
    if (reader_.error()) return std::unexpected(*reader_.error());
    // A segment has no record of its own if it holds only the end of a WAL switch. An earlier start passes over it.
    if (at_end_ || (index > 0 && reader_.records() == records_before)) return {};
    return fail(Errc::invalid, fmt::format("the WAL can only be read until {}: {} has an invalid record",
                                           format_lsn(Lsn{reader_.end()}), current_));
  }

  Result<std::vector<std::string>> created_tablespaces(uint64_t end) {
    std::vector<std::string> locations;
    const bool positioned = reader_.seek_segment(route_.first);
    while (positioned && reader_.step()) {
      if (const auto location = reader_.created_tablespace()) locations.emplace_back(*location);
      if (reader_.end() >= end) return locations;
    }
    if (failure_) return std::unexpected(*failure_);
    return fail(Errc::invalid, "the WAL can only be read until " + format_lsn(Lsn{reader_.end()}));
  }

  [[nodiscard]] const StopSearch& result() const { return result_; }

 private:
  std::string locate(uint64_t segment) {
    at_end_ = segment - route_.first >= route_.files.size();
    if (at_end_) return {};
    current_ = route_.files[segment - route_.first].name;
    auto path = fetch_(current_);
    if (!path) failure_ = path.error();
    return path.value_or("");
  }

  const WalRoute& route_;
  const RecoveryTarget& target_;
  uint64_t consistent_;
  const FetchSegment& fetch_;
  pg::WalReader reader_;
  StopSearch result_;
  uint64_t lowest_ = std::numeric_limits<uint64_t>::max();  // the start of the earliest record read so far
  std::string current_;
  bool at_end_ = false;
  std::optional<Error> failure_;
};

}  // namespace

Result<StopSearch> find_stop(const WalRoute& route, const RecoveryTarget& target, uint64_t consistent,
                             const FetchSegment& fetch) {
  RouteScanner scanner(route, target, consistent, fetch);
  for (size_t index = first_guess(route, target), step = 1;; index -= std::min(index, step), step *= 2) {
    if (auto scanned = scanner.scan(index); !scanned) return std::unexpected(scanned.error());
    if (scanner.result().last || index == 0) break;
  }
  StopSearch out = scanner.result();
  if (target.kind == RecoveryTarget::Kind::lsn && out.last) {
    // pg_current_wal_insert_lsn() points past the header of a page that has no record yet.
    constexpr uint64_t kLongPageHeader = 40;
    const bool at_boundary = out.last->end % route.segment_size == 0;
    out.reached = out.reached || target.lsn.bytes <= out.last->end + (at_boundary ? kLongPageHeader : 0);
  }
  if (out.last && out.last->start < consistent) out.last.reset();
  return out;
}

Result<std::vector<std::string>> find_created_tablespaces(const WalRoute& route, uint64_t end,
                                                          const FetchSegment& fetch) {
  const RecoveryTarget unused;
  return RouteScanner(route, unused, 0, fetch).created_tablespaces(end);
}

}  // namespace pgdba::backup
