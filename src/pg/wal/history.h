// Timeline history files: pg_wal/<8 hex digits>.history.
//
// Each lists the timelines before it: "<timeline>\t<switch LSN>\t<reason>". Our stubs (R1: a number that another node
// has taken must not be used here) hold one comment line, list nothing, and are no history: they are skipped when
// reading. Those after the local timeline are removed before streaming, because they would hide the real file.
//
// Invariant (W4): recovery reaches the timeline on which local WAL ends. PostgreSQL searches for the latest timeline
// only up to the first number without a history file, so the numbers in between have stubs.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/error.h"
#include "base/lsn.h"
#include "pg/layout.h"

namespace pgdba::pg {

// timeline -> where the history leaves it. Anything that is no entry is skipped.
std::map<uint32_t, Lsn> parse_history(std::string_view text);

struct History {
  uint32_t timeline = 0;
  std::map<uint32_t, Lsn> ends;  // its ancestors
};
// Every history file of the data directory, by rising timeline, stubs left out. An error: one of them cannot be read.
Result<std::vector<History>> read_histories(const Layout& layout);
// One of them. None: it is a stub, or gone.
Result<std::optional<History>> read_history(const Layout& layout, uint32_t timeline);
std::vector<uint32_t> timelines_with_file(const Layout& layout);  // rising; stubs, too

// timeline -> where it begins: 1 -> 0, and for each file the end of its parent.
std::map<uint32_t, Lsn> timeline_starts(const std::vector<History>& histories);
// On which timeline a record ends that ends at `at`, in the history of `newest`.
uint32_t timeline_at(const std::vector<History>& histories, uint32_t newest, Lsn at);

std::string history_file_name(uint32_t timeline);
std::string history_path(const Layout& layout, uint32_t timeline);
bool is_history_stub(const std::string& path);
Result<void> write_history_stubs(const Layout& layout, const std::vector<uint32_t>& taken);
Result<void> remove_history_stubs(const Layout& layout);
Result<void> remove_stubs_after_local_wal(const Layout& layout);
Result<void> prepare_stubs_for_recovery(const Layout& layout, uint32_t checkpoint_timeline);
// Removes the files of these timelines, with their archive status.
Result<void> remove_histories(const Layout& layout, const std::vector<uint32_t>& timelines);
// Removes the segments of timelines that are neither in `kept` nor have a history file. pg_rewind can leave one, and
// recovery would replay it if the source later used that timeline number.
Result<void> remove_abandoned_segments(const Layout& layout, const History& kept);

}  // namespace pgdba::pg
