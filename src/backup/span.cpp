#include "backup/span.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <optional>

#include "base/lsn.h"
#include "base/text.h"
#include "pg/wal/wal_reader.h"
#include "wire/json_value.h"

namespace pgdba::backup {

namespace {

constexpr uint64_t kUsualSegment = uint64_t{16} << 20;
constexpr uint64_t kPerLog = uint64_t{1} << 32;  // bytes that one step in the middle part of a name stands for
constexpr size_t kNameLength = 24;

std::optional<uint64_t> hex(std::string_view text) {
  uint64_t value = 0;
  auto [end, problem] = std::from_chars(text.data(), text.data() + text.size(), value, 16);
  if (problem != std::errc() || end != text.data() + text.size() || text.empty()) return std::nullopt;
  return value;
}

struct Segment {
  uint32_t timeline = 0;
  uint64_t number = 0;
};

std::optional<Segment> parse_segment(std::string_view name, uint64_t size = kUsualSegment) {
  if (name.size() != kNameLength) return std::nullopt;
  auto timeline = hex(name.substr(0, 8)), high = hex(name.substr(8, 8)), low = hex(name.substr(16, 8));
  if (!timeline || !high || !low) return std::nullopt;
  return Segment{static_cast<uint32_t>(*timeline), *high * (kPerLog / size) + *low};
}

// pgBackRest does not say how large a cluster's segments are, but it names the position and the segment at which each
// backup ends.
uint64_t segment_size(const std::vector<Backup>& backups) {
  const auto fits = [&](uint64_t size) {
    return std::ranges::all_of(backups, [&](const Backup& backup) {
      const auto last = parse_segment(backup.wal_stop, size);
      return last && last->number == (backup.lsn_stop - 1) / size;
    });
  };
  if (fits(kUsualSegment)) return kUsualSegment;
  for (uint64_t size = uint64_t{1} << 20; size <= uint64_t{1} << 30; size *= 2) {
    if (fits(size)) return size;
  }
  return kUsualSegment;
}

void note_file(std::string_view path, const wire::JsonValue& file, Archive& out) {
  const std::string_view name = path.substr(path.rfind('/') + 1);
  // "<segment>-<checksum>.zst"; a ".partial" is the end of a timeline that was left, and is read from the next one.
  const bool segment =
      name.size() > kNameLength && name[kNameLength] == '-' && parse_segment(name.substr(0, kNameLength));
  const bool history = name.size() == 16 && name.ends_with(".history");
  if (name.ends_with(".tmp") || (!segment && !history)) return;
  const WallTime time(std::chrono::seconds(file.integer("time")));
  if (segment) out.segments[std::string(name.substr(0, kNameLength))] = time;
  out.bytes += static_cast<uint64_t>(file.integer("size"));
  out.timeline = std::max(out.timeline, static_cast<uint32_t>(hex(name.substr(0, 8)).value_or(0)));
}

// The way to the newest timeline: a segment in which a timeline was left is in the archive under the next one, as a
// whole.
class Way {
 public:
  Way(const Archive& archive, const std::vector<Fork>& forks, uint64_t size)
      : archive_(archive), forks_(forks), size_(size) {
    for (const auto& [name, at] : archive.segments) {
      if (auto segment = parse_segment(name, size); segment && timeline_at(segment->number) == segment->timeline)
        end_ = std::max(end_, segment->number + 1);
    }
  }
  [[nodiscard]] uint32_t timeline_at(uint64_t number) const {
    for (const Fork& fork : forks_) {
      if (number < fork.end / size_) return fork.timeline;
    }
    return archive_.timeline;
  }
  [[nodiscard]] std::string name(uint64_t number) const {
    return pg::wal_file_name(timeline_at(number), number, size_);
  }
  [[nodiscard]] uint64_t end() const { return end_; }  // behind the last segment that is archived

 private:
  const Archive& archive_;
  const std::vector<Fork>& forks_;
  uint64_t size_;
  uint64_t end_ = 0;
};

}  // namespace

// File by file: the list of a busy month is larger than any text that parse_json_value() takes.
Result<Archive> parse_archive(std::string_view json) {
  json = trim(json);
  if (!json.starts_with('{') || !json.ends_with('}'))
    return fail(Errc::invalid, "pgbackrest repo-ls: no list of files");
  Archive out;
  for (size_t begin = json.find('"'); begin != std::string_view::npos;) {
    const size_t end = json.find('}', begin);
    auto entry = wire::parse_json_value(fmt::format("{{{}}}", json.substr(begin, end + 1 - begin)));
    if (!entry) return std::unexpected(std::move(entry.error()).context("pgbackrest repo-ls"));
    for (const auto& [path, file] : *entry->as_object()) note_file(path, file, out);
    begin = json.find('"', end);
  }
  return out;
}

std::vector<Fork> parse_forks(std::string_view text) {
  std::vector<Fork> out;
  for (const std::string& line : split(text, '\n')) {
    const std::vector<std::string> fields = split(trim(line), '\t');
    if (fields.size() < 2) continue;
    auto timeline = parse_int(fields[0]);
    auto end = parse_lsn(fields[1]);
    if (timeline && end) out.push_back({static_cast<uint32_t>(*timeline), end->bytes});
  }
  // A recovery that stops before it reaches its target timeline writes positions that decrease.
  for (size_t i = out.size(); i > 1; --i) out[i - 2].end = std::min(out[i - 2].end, out[i - 1].end);
  return out;
}

std::vector<Span> spans(const std::vector<Backup>& backups, const Archive& archive, const std::vector<Fork>& forks) {
  const uint64_t size = segment_size(backups);
  const Way way(archive, forks, size);
  std::vector<Span> out;
  uint64_t behind = 0;  // the first segment that the last span lacks
  for (const Backup& backup : backups) {
    auto first = parse_segment(backup.wal_start, size), last = parse_segment(backup.wal_stop, size);
    if (!first || !last) continue;
    if (way.timeline_at(last->number) != last->timeline) continue;  // abandoned
    uint64_t next = first->number;
    while (next < way.end() && archive.segments.contains(way.name(next))) ++next;
    const bool complete = next > last->number;
    if (!out.empty() && next == behind) {
      if (complete) out.back().backups.push_back(backup.label);
      continue;
    }
    Span span;
    span.from = span.to = backup.stop;
    if (complete) span.backups = {backup.label};
    if (complete) span.to = std::max(span.to, archive.segments.at(way.name(next - 1)));
    if (next < way.end() || !complete) span.missing = way.name(next);
    behind = next;
    out.push_back(std::move(span));
  }
  return out;
}

void mark_abandoned(std::vector<Backup>& backups, const Archive& archive, const std::vector<Fork>& forks) {
  const uint64_t size = segment_size(backups);
  const Way way(archive, forks, size);
  for (Backup& backup : backups) {
    const auto last = parse_segment(backup.wal_stop, size);
    // Without a history file, the position at which the backup's timeline ended is unknown.
    backup.abandoned = last && !forks.empty() && way.timeline_at(last->number) != last->timeline;
  }
}

void drop_foreign_timelines(Archive& archive, const std::vector<Backup>& backups, uint32_t primary_timeline) {
  const auto later_than = [&](uint32_t timeline) {
    return archive.segments.lower_bound(fmt::format("{:08X}", timeline + 1));
  };
  uint32_t own = primary_timeline;
  if (const auto newest = backups.empty() ? std::nullopt : parse_segment(backups.back().wal_stop); own == 0 && newest) {
    const auto first = later_than(newest->timeline);
    const auto older = [&](const auto& segment) { return segment.second < backups.back().start; };
    if (first != archive.segments.end() && std::all_of(first, archive.segments.end(), older)) own = newest->timeline;
  }
  if (own == 0 || own >= archive.timeline) return;
  archive.segments.erase(later_than(own), archive.segments.end());
  archive.timeline = own;
}

std::vector<HistoryGap> find_history_gaps(const std::vector<Backup>& backups, const Archive& archive,
                                          const std::vector<Fork>& forks,
                                          const std::function<std::vector<Fork>(uint32_t)>& read_forks) {
  const auto has_backup_before = [&](uint32_t timeline) {
    return std::ranges::any_of(backups, [&](const Backup& backup) {
      const auto last = parse_segment(backup.wal_stop);
      return last && last->timeline > 0 && last->timeline < timeline;
    });
  };
  std::vector<HistoryGap> out;
  if (!forks.empty() || !has_backup_before(archive.timeline)) return out;
  HistoryGap gap{archive, {}, {}};
  uint32_t unreachable = archive.timeline;
  while (gap.forks.empty() && has_backup_before(gap.archive.timeline)) {
    drop_foreign_timelines(gap.archive, backups, gap.archive.timeline - 1);
    gap.forks = read_forks(gap.archive.timeline);
    gap.spans = spans(backups, gap.archive, gap.forks);
    if (gap.spans.empty()) continue;
    if (gap.spans.back().missing.empty()) gap.spans.back().missing = fmt::format("{:08X}.history", unreachable);
    unreachable = gap.archive.timeline;
    out.insert(out.begin(), gap);
  }
  return out;
}

uint32_t WalRoute::timeline_of(uint64_t position) const {
  const auto fork = std::ranges::find_if(forks, [&](const Fork& one) { return position < one.end; });
  return fork == forks.end() ? timeline : fork->timeline;
}

WalRoute route_from(const Backup& backup, const Archive& archive, const std::vector<Fork>& forks,
                    const std::vector<Backup>& backups) {
  WalRoute out{segment_size(backups), 0, {}, forks, archive.timeline};
  const Way way(archive, forks, out.segment_size);
  const auto last = parse_segment(backup.wal_stop, out.segment_size);
  if (!last || way.timeline_at(last->number) != last->timeline) return out;
  out.first = last->number;
  for (uint64_t number = out.first;; ++number) {
    const auto found = archive.segments.find(way.name(number));
    if (found == archive.segments.end()) return out;
    out.files.push_back({found->first, found->second});
  }
}

}  // namespace pgdba::backup
