#include "pg/wal/diverged_wal.h"

#include <fmt/format.h>

#include <algorithm>

#include "os/durable.h"
#include "pg/wal/history.h"
#include "pg/wal/wal_reader.h"

namespace pgdba::pg {

Result<DivergedWal> inspect_diverged_wal(const Layout& layout, const model::WalPath& path, Lsn fork,
                                         uint64_t segment_size) {
  // The segment in which a timeline begins also contains the end of the previous timeline.
  const auto segment_name = [&](uint64_t segment) {
    size_t i = 0;
    while (i + 1 < path.size() && path[i].end.bytes / segment_size <= segment) ++i;
    return wal_file_name(path[i].timeline, segment, segment_size);
  };
  const auto locate = [&](uint32_t, uint64_t segment) {
    const std::string file = layout.in_data("pg_wal/" + segment_name(segment));
    return os::exists(file) ? file : std::string();
  };
  const model::WalSpan& last = path.back();
  DivergedWal out;
  out.directory = layout.in_state(fmt::format("diverged-{}-{:X}-{:X}", last.timeline, fork.bytes, last.end.bytes));
  uint64_t readable_from = fork.bytes / segment_size;
  for (uint64_t segment = readable_from; segment * segment_size < last.end.bytes; ++segment) {
    if (locate(0, segment).empty()) {
      ++out.missing_segments;
      readable_from = segment + 1;
    } else {
      out.files.push_back(segment_name(segment));
    }
  }
  if (os::exists(history_path(layout, last.timeline))) out.files.push_back(history_file_name(last.timeline));
  WalReader reader(segment_size, locate);
  reader.use(last.timeline);
  const bool found = reader.seek_segment(readable_from);
  while (found && reader.step() && reader.start() < last.end.bytes) {
    if (reader.start() < fork.bytes || !reader.is_commit()) continue;
    out.last_commit = reader.transaction_time();
    if (out.commits++ == 0) out.first_commit = out.last_commit;
  }
  if (reader.error()) return std::unexpected(*reader.error());
  return out;
}

Result<void> save_diverged_wal(const Layout& layout, const DivergedWal& wal) {
  if (os::is_folder(wal.directory)) return os::fsync_folder(layout.state_dir);
  const std::string partial = wal.directory + ".partial";
  auto done = os::remove_tree(partial).and_then([&] { return os::make_private_folder(partial); });
  for (const std::string& name : wal.files) {
    if (done) done = os::copy_durably(layout.in_data("pg_wal/" + name), partial + "/" + name);
  }
  if (done) return os::rename_durably(partial, wal.directory);
  (void)os::remove_tree(partial);  // the disk may be full
  return done;
}

}  // namespace pgdba::pg
