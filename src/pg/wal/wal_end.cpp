#include "pg/wal/wal_end.h"

#include <fmt/format.h>

#include <iterator>

#include "pg/wal/wal_reader.h"

namespace pgdba::pg {

Result<WalEnd> find_wal_end(const Layout& layout, const ControlData& control, const std::vector<History>& histories,
                            const std::atomic<bool>& stop) {
  WalReader walker(control.segment_size, [&](uint32_t timeline, uint64_t segment) {
    return layout.in_data("pg_wal/" + wal_file_name(timeline, segment, control.segment_size));
  });
  WalEnd out;
  out.timeline = control.file.timeline;
  walker.use(out.timeline);
  walker.seek(control.redo.bytes);
  for (;;) {
    while (walker.step()) {
      if ((walker.records() & 0xFFF) == 0 && stop) return fail(Errc::cancelled, "reading WAL was cancelled");
    }
    if (stop) return fail(Errc::cancelled, "reading WAL was cancelled");
    // A timeline that begins exactly where ours ends, the youngest first; one that forks off earlier is past our fork
    // (R3).
    bool followed = false;
    for (auto history = histories.rbegin(); history != histories.rend() && !followed; ++history) {
      auto leaves = history->ends.find(out.timeline);
      if (history->timeline <= out.timeline || leaves == history->ends.end() || leaves->second.bytes != walker.end())
        continue;
      auto next = std::next(leaves);
      uint32_t timeline = next == history->ends.end() ? history->timeline : next->first;
      walker.use(timeline);
      followed = walker.step();
      if (followed) out.timeline = timeline;
    }
    if (!followed) break;
  }
  if (walker.error()) return tl::unexpected(*walker.error());
  if (walker.records() == 0)
    return fail(Errc::invalid, fmt::format("no valid WAL record at the redo point {}", format_lsn(control.redo)));
  out.lsn = Lsn{walker.end()};
  out.records = walker.records();
  return out;
}

}  // namespace pgdba::pg
