// What failed on our own disk is not tried again at once.
//
// A disk that is full, or a file that cannot be written, stays so for longer than a step: without this the same action
// was given out some fifty times a second. Each failure in a row doubles the wait, up to kLongest; the first ones cost
// no more than the next reading of PostgreSQL does. Stops never wait, nor does the lease.
#include <algorithm>

#include "ha/impl.h"

namespace pgdba::ha {

namespace {

constexpr Duration kFirst = 10ms;
constexpr Duration kLongest = 2s;

// Those that write files, or run for long. The small work of a leader by SQL has intervals of its own, and nothing
// should wait for it.
template <class... Kinds>
bool is_any(const Body& body) {
  return (std::holds_alternative<Kinds>(body) || ...);
}
bool wants_patience(const Body& body) {
  return is_any<WriteFreezeRecord, ClearFreezeRecord, ApplyConfig, MeasureWal, InitDb, CreateUsers, RecordTimeline,
                SkipTimelines, DiscardTimelines, MarkNovote, ClearNovote>(body);
}

}  // namespace

void Core::Impl::note_local_end(const Body& body, const Completion& done) {
  if (!wants_patience(body) || done.outcome == Completion::Outcome::dropped) return;
  if (done.outcome == Completion::Outcome::done) {
    retry.failures.erase(body.index());
    return;
  }
  int& failures = retry.failures[body.index()];
  failures = std::min(failures + 1, 8);
  retry.local_at = std::max(retry.local_at, now + std::min<Duration>(kLongest, kFirst * (1 << failures)));
}

}  // namespace pgdba::ha
