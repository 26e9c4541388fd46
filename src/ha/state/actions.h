// What the core has told its agent to do and does not know the end of.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "ha/action.h"

namespace pgdba::ha {

// Why a transaction was sent: what its answer means.
enum class TxnFor {
  other,
  acquire,
  move_lease,
  release,
  promise,
  withdraw,
  sync_write,
  switchover,
  suspicion,
  initialize,
  member,
  status,
  upkeep
};

struct PendingAction {
  Lane lane;
  Body body;
  TxnFor purpose;
  BootTime at;
};

struct GivenOut {
  ActionId next_id = 1;
  std::map<ActionId, PendingAction> pending;
  BootTime local_done_at{};           // local state is decided on only by observations after this
  model::Revision seen_at_least = 0;  // our own writes: a view below this revision is too old to decide on
  BootTime read_after{};              // a lost compare or no answer: only a view as of this or later is decided on
};

// A transaction that takes the leader lock.
struct Acquisition {
  model::TermRecord standby_term;           // timeline and positions for the next standby term
  bool uncertain = false;                   // it has no answer
  model::Revision compared = 0;             // the revision of `leader` that the last one compared
  std::optional<model::Revision> may_land;  // the same of one that had no answer and may land late
  std::string last_leader;                  // why it does not lead any more, for people
};

// What has failed is not tried again before these moments.
struct Retries {
  std::map<size_t, int> failures;  // in a row, by the kind of action
  BootTime local_at{};             // anything in the local lane but stops
  int failed_starts = 0;           // in a row
  BootTime start_at{};
  BootTime measure_at{};
  std::string measure_problem;
  BootTime mark_at{};    // MarkNovote
  BootTime clone_at{};   // or rewind
  BootTime record_at{};  // KeepRecord
  BootTime lead_at{};    // this member could not serve with the lock, and has let it go
};

}  // namespace pgdba::ha
