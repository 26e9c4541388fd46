#include "pg/wal/history.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <charconv>
#include <functional>
#include <optional>
#include <set>

#include "base/text.h"
#include "os/durable.h"
#include "os/files.h"

namespace pgdba::pg {

namespace {

constexpr std::string_view kStub = "# pgdba: this number was taken by another node\n";

std::optional<uint32_t> timeline_of(std::string_view name) {
  if (name.size() != 16 || !name.ends_with(".history")) return std::nullopt;
  uint32_t value = 0;
  auto [stop, error] = std::from_chars(name.data(), name.data() + 8, value, 16);
  if (error != std::errc() || stop != name.data() + 8) return std::nullopt;
  return value;
}

std::optional<uint32_t> timeline_of_segment(const std::string& name) {
  if (name.size() != 24 || name.find_first_not_of("0123456789ABCDEF") != std::string::npos) return std::nullopt;
  return timeline_of(name.substr(0, 8) + ".history");
}

// The newest timeline that has both a history file and a segment; timeline 0 if there is none.
Result<History> newest_history_with_wal(const Layout& layout) {
  std::set<uint32_t, std::greater<>> timelines;
  for (const std::string& name : os::list_folder(layout.in_data("pg_wal"))) {
    if (const auto timeline = timeline_of_segment(name)) timelines.insert(*timeline);
  }
  for (const uint32_t timeline : timelines) {
    const auto read = read_history(layout, timeline);
    if (!read) return std::unexpected(read.error());
    if (const std::optional<History>& history = *read) return *history;
  }
  return History{};
}

Result<void> remove_stubs_after(const Layout& layout, uint32_t last_kept) {
  for (const uint32_t timeline : timelines_with_file(layout)) {
    if (timeline <= last_kept || !is_history_stub(history_path(layout, timeline))) continue;
    if (auto removed = os::remove_durably(history_path(layout, timeline)); !removed) return removed;
  }
  return {};
}

}  // namespace

std::vector<uint32_t> timelines_with_file(const Layout& layout) {
  std::vector<uint32_t> out;
  for (const std::string& name : os::list_folder(layout.in_data("pg_wal"))) {
    if (auto timeline = timeline_of(name)) out.push_back(*timeline);
  }
  std::ranges::sort(out);
  return out;
}

std::string history_path(const Layout& layout, uint32_t timeline) {
  return layout.in_data("pg_wal/" + history_file_name(timeline));
}

std::string history_file_name(uint32_t timeline) {
  return fmt::format("{:08X}.history", timeline);
}

std::map<uint32_t, Lsn> parse_history(std::string_view text) {
  std::map<uint32_t, Lsn> out;
  for (const std::string& line : split(text, '\n')) {
    std::string_view rest = trim(line);
    if (rest.empty() || rest.starts_with('#')) continue;
    auto blank = rest.find_first_of(" \t");
    if (blank == std::string_view::npos) continue;
    auto timeline = parse_int(rest.substr(0, blank));
    rest = trim(rest.substr(blank));
    auto lsn = parse_lsn(rest.substr(0, rest.find_first_of(" \t")));
    if (timeline && *timeline > 0 && *timeline <= UINT32_MAX && lsn) out[static_cast<uint32_t>(*timeline)] = *lsn;
  }
  return out;
}

Result<std::optional<History>> read_history(const Layout& layout, uint32_t timeline) {
  auto text = os::read_data_file(history_path(layout, timeline), 1 << 20);
  if (!text && text.error().code != Errc::not_found) return std::unexpected(text.error());
  if (!text || *text == kStub) return std::nullopt;
  return History{timeline, parse_history(*text)};
}

Result<std::vector<History>> read_histories(const Layout& layout) {
  std::vector<History> out;
  for (uint32_t timeline : timelines_with_file(layout)) {
    auto read = read_history(layout, timeline);
    if (!read) return std::unexpected(read.error());
    if (std::optional<History>& history = *read) out.push_back(std::move(*history));
  }
  return out;
}

std::map<uint32_t, Lsn> timeline_starts(const std::vector<History>& histories) {
  std::map<uint32_t, Lsn> out{{1, Lsn{}}};
  for (const History& history : histories) {
    Lsn begin;
    for (auto entry = history.ends.begin(); entry != history.ends.end(); ++entry) {
      auto next = std::next(entry);
      if (next == history.ends.end()) {
        begin = entry->second;
      } else {
        out.emplace(next->first, entry->second);
      }
    }
    out[history.timeline] = begin;
  }
  return out;
}

uint32_t timeline_at(const std::vector<History>& histories, uint32_t newest, Lsn at) {
  for (const History& history : histories) {
    if (history.timeline != newest) continue;
    for (const auto& [timeline, end] : history.ends) {
      if (at <= end) return timeline;
    }
  }
  return newest;
}

bool is_history_stub(const std::string& path) {
  return os::read_data_file(path, 1 << 20).value_or("") == kStub;
}

Result<void> write_history_stubs(const Layout& layout, const std::vector<uint32_t>& taken) {
  for (uint32_t timeline : taken) {
    if (os::target_exists(history_path(layout, timeline))) continue;
    if (auto written = os::write_durably(history_path(layout, timeline), kStub); !written) return written;
  }
  return {};
}

Result<void> remove_histories(const Layout& layout, const std::vector<uint32_t>& timelines) {
  for (const uint32_t timeline : timelines) {
    const std::string status = layout.in_data("pg_wal/archive_status/" + history_file_name(timeline));
    for (const std::string& path : {status + ".ready", status + ".done", history_path(layout, timeline)}) {
      if (auto removed = os::remove_durably(path); !removed) return removed;
    }
  }
  return {};
}

Result<void> remove_abandoned_segments(const Layout& layout, const History& kept) {
  int error = 0;
  const std::vector<std::string> names = os::list_folder(layout.in_data("pg_wal"), &error);
  if (error != 0) return fail(Errc::unavailable, "could not list " + layout.in_data("pg_wal"));
  for (const std::string& name : names) {
    const uint32_t timeline = timeline_of_segment(name).value_or(kept.timeline);
    if (timeline == kept.timeline || kept.ends.contains(timeline) || os::target_exists(history_path(layout, timeline)))
      continue;
    if (auto removed = os::remove_durably(layout.in_data("pg_wal/" + name)); !removed) return removed;
  }
  return {};
}

Result<void> remove_history_stubs(const Layout& layout) {
  return remove_stubs_after(layout, 0);
}

Result<void> remove_stubs_after_local_wal(const Layout& layout) {
  return newest_history_with_wal(layout).and_then(
      [&](const History& newest) { return remove_stubs_after(layout, newest.timeline); });
}

Result<void> prepare_stubs_for_recovery(const Layout& layout, uint32_t checkpoint_timeline) {
  const auto newest = newest_history_with_wal(layout);
  if (!newest) return std::unexpected(newest.error());
  std::vector<uint32_t> between;
  if (newest->ends.contains(checkpoint_timeline)) {
    for (uint32_t number = checkpoint_timeline + 1; number < newest->timeline; ++number) between.push_back(number);
  }
  return remove_stubs_after(layout, newest->timeline).and_then([&] { return write_history_stubs(layout, between); });
}

}  // namespace pgdba::pg
