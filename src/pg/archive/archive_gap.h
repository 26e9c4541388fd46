// The WAL that a primary had not archived when it was lost for good.
//
// Its successor has that WAL, for it has streamed it, but marked .done: PostgreSQL takes it for granted that whoever
// wrote a segment archives it. So a primary on a new timeline asks the archive, by restore_command, for the segments
// before the fork, the newest first, until one is there, and sets aside what was missing (pg/archive/archive.h).
//
// Invariant: nothing is set aside before the archive has shown one of these segments: one that does not answer misses
// all. Not at once after the promotion, for the old primary, or its agent, may be at work on them.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/error.h"
#include "base/lsn.h"
#include "pg/layout.h"

namespace pgdba::pg {

// Of the timelines that the newest one here comes from, wholly before its fork, the newest first. Empty on timeline 1.
// `timeline`: that newest one. Blocking.
std::vector<std::string> segments_before_fork(const Layout& layout, uint64_t segment_size, uint32_t& timeline);

// On a standby, before it is promoted: marks what it has of other servers' WAL, up to `end`, as archived. The receiver
// does so when it begins the next segment, and the last one has no next: PostgreSQL would archive it again, and
// commands that refuse to overwrite fail for ever on that. Not durable, and a mark that cannot be made stops nothing:
// the cost is one more archiving. Blocking.
void mark_received(const Layout& layout, uint64_t segment_size, Lsn end);

// Copies them to where the Archiver finds them, as if the mark had said .ready. Blocking.
Result<void> set_copies_aside(const Layout& layout, const std::vector<std::string>& names);

// Of a server that is shut down: whether its archiver still lives. `end`: it is told to do no more than the file at
// hand, for a command that is killed may leave half a file in the archive. Blocking.
bool archiver_lives(const Layout& layout, bool end);

// What was archived while no agent looked: the shell of the command has said so (Archiver::run_command). Blocking.
void forget_what_is_done(const Layout& layout);
bool same_content(const std::string& one, const std::string& other);  // blocking; false, too: one cannot be read

}  // namespace pgdba::pg
