#include "pg/wal/start_records.h"

#include <fmt/format.h>

#include <algorithm>

#include "pg/wal/wal_reader.h"

namespace pgdba::pg {

namespace {

constexpr uint64_t kLongestSearch = uint64_t{1} << 30;

uint32_t timeline_containing(const model::StartSearch& search, uint64_t position) {
  for (const auto& [timeline, end] : search.timeline_ends) {
    if (position < end.bytes) return timeline;
  }
  return search.timeline;
}

// The next transaction ID after replay of the current record, which holds only the low 32 bits of its ID.
uint64_t next_xid_after(const WalReader& reader, uint64_t next_xid) {
  if (reader.is_shutdown_checkpoint()) return std::max(next_xid, reader.checkpoint_next_xid().value_or(0));
  const auto ahead = static_cast<int32_t>(reader.xid() - static_cast<uint32_t>(next_xid));
  return reader.xid() == 0 || ahead < 0 ? next_xid : next_xid + static_cast<uint64_t>(ahead) + 1;
}

}  // namespace

Result<std::vector<model::StartRecord>> find_start_records(const Layout& layout, uint64_t segment_size,
                                                           const model::StartSearch& search,
                                                           const std::optional<ReplayProgress>& promotion) {
  // The first segment of a timeline begins with a copy of its parent's WAL.
  WalReader reader(segment_size, [&](uint32_t, uint64_t segment) {
    const uint32_t timeline = timeline_containing(search, (segment + 1) * segment_size - 1);
    return layout.in_data("pg_wal/" + wal_file_name(timeline, segment, segment_size));
  });
  reader.use(search.timeline);
  const ReplayProgress progress = promotion.value_or(ReplayProgress{});
  const bool promoted = progress.new_timeline == search.timeline;
  const uint64_t first = (promoted ? std::min(search.from, progress.replayed) : search.from).bytes;
  // The pages after a segment switch have no header.
  const bool positioned = reader.seek_page(first) || reader.seek_segment(first / segment_size);
  uint64_t next_xid = progress.next_xid;
  std::vector<model::StartRecord> found;
  while (positioned && reader.end() < first + kLongestSearch && reader.step()) {
    next_xid = next_xid_after(reader, next_xid);
    if (reader.start() >= search.from.bytes && (reader.is_shutdown_checkpoint() || reader.is_end_of_recovery())) {
      model::StartRecord& record = found.emplace_back();
      record.timeline = timeline_containing(search, reader.start());
      record.end = Lsn{reader.end()};
      if (reader.is_shutdown_checkpoint()) {
        record.next_xid = reader.checkpoint_next_xid();
      } else if (promoted && record.timeline == search.timeline) {
        record.next_xid = next_xid;
      }
      if (search.replayed.valid() && reader.start() >= search.replayed.bytes) return found;
    }
    if (reader.end() >= search.flushed.bytes) return found;
  }
  if (reader.error()) return std::unexpected(*reader.error());
  return fail(Errc::not_found,
              fmt::format("could not read the WAL from {} to {}", format_lsn(Lsn{first}), format_lsn(search.flushed)));
}

}  // namespace pgdba::pg
