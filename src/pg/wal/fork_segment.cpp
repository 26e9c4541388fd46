#include "pg/wal/fork_segment.h"

#include <fcntl.h>
#include <unistd.h>

#include <ranges>

#include "net/log.h"
#include "os/files.h"
#include "pg/wal/history.h"
#include "pg/wal/wal_reader.h"

namespace pgdba::pg {

namespace {

// The number of records that start in this file before `fork`, if they are valid and end there.
std::optional<uint64_t> records_before(Lsn fork, const std::string& file, uint32_t timeline, uint64_t segment_size) {
  const uint64_t segment = fork.bytes / segment_size;
  WalReader reader(segment_size, [&](uint32_t, uint64_t wanted) { return wanted == segment ? file : std::string(); });
  reader.use(timeline);
  bool valid = reader.seek_segment(segment);
  while (valid && reader.end() < fork.bytes) valid = reader.step();
  return valid && reader.end() == fork.bytes ? std::optional(reader.records()) : std::nullopt;
}

Result<void> copy_prefix(const std::string& from, const std::string& to, uint64_t bytes) {
  const std::string prefix = os::read_prefix(from, bytes);
  if (prefix.size() != bytes) return fail(Errc::unavailable, "could not read " + from);
  if (prefix == os::read_prefix(to, bytes)) return {};
  const os::Fd file(::open(to.c_str(), O_WRONLY | O_CLOEXEC));
  if (!file || ::pwrite(file.get(), prefix.data(), bytes, 0) != std::ssize(prefix) || ::fsync(file.get()) != 0)
    return os::fail_errno(Errc::unavailable, "could not write " + to);
  log::info("postgres", "completed {} with the WAL of the previous timeline", to);
  return {};
}

Result<void> complete_fork_segment(const Layout& layout, const History& history, uint64_t segment_size) {
  const Lsn fork = history.ends.rbegin()->second;
  const uint64_t bytes = fork.bytes % segment_size;
  const auto path = [&](uint32_t timeline) {
    return layout.in_data("pg_wal/" + wal_file_name(timeline, fork.bytes / segment_size, segment_size));
  };
  const std::string child = path(history.timeline);
  if (bytes == 0 || !os::target_exists(child)) return {};
  for (const auto& [timeline, end] : history.ends | std::views::reverse) {
    if (end != fork) break;
    if (!os::target_exists(path(timeline))) continue;
    // The remainder of a record from the previous segment is not verified, so it does not count.
    if (records_before(fork, child, history.timeline, segment_size) > 0U) break;
    if (records_before(fork, path(timeline), timeline, segment_size)) return copy_prefix(path(timeline), child, bytes);
  }
  return {};
}

}  // namespace

Result<void> complete_fork_segments(const Layout& layout, uint64_t segment_size) {
  const auto histories = read_histories(layout);
  if (!histories) return std::unexpected(histories.error());
  for (const History& history : *histories) {
    if (history.ends.empty()) continue;
    if (auto completed = complete_fork_segment(layout, history, segment_size); !completed) return completed;
  }
  return {};
}

}  // namespace pgdba::pg
