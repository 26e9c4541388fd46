// What a member remembers that follows a leader.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <utility>

#include "base/time.h"
#include "ha/slot_schedule.h"
#include "ha/slots.h"
#include "model/cluster.h"

namespace pgdba::ha {

// Attempts to reach the present leader after its replication connection ended (4.2).
struct LeaderCheck {
  model::Term term = 0;
  int failed = 0;
  bool refused = false;  // by both ports, in the last probe that failed
  BootTime last_probe{};
  BootTime last_failed{};
  std::string evidence;
};

// Nothing streams in, and nobody may have the next WAL any more.
struct MissingWal {
  Lsn at;  // our end of WAL
  model::Term term = -1;
  BootTime since{};
  bool starved = false;  // PostgreSQL had looked everywhere
  std::string gone;      // the leader says that the WAL from there on is gone
};

// History files that can keep a running server from streaming (R6).
struct UnusedTimelines {
  std::optional<BootTime> since;
  std::pair<model::Term, uint32_t> restarted_for{-1, 0};  // the term, and the timeline that was wanted
};

// Whether our WAL fits the leader's, and what was done about it.
struct Rejoining {
  struct CatchUp {  // all that the leader had when it was asked, after our last start
    BootTime started{};
    model::Term term = -1;
    Lsn end;
  };
  struct FailedRewinds {  // in a row, in one term
    model::Term term = -1;
    int count = 0;
    BootTime at{};
  };
  bool leave_sync = false;  // our data is to be replaced: the leader must drop us from the sync set first (W9)
  BootTime history_asked{};
  std::pair<Lsn, BootTime> ahead_seen;  // our end of WAL that was past the leader's, and when it was first seen
  model::Term copied_in =
      -1;  // a clone or rewind whose source led in this term: our WAL fits that leader's by construction
  model::Term copying_in = -1;  // the same of the one under way
  CatchUp catch_up;
  FailedRewinds failed_rewinds;
  MissingWal missing_wal;
  UnusedTimelines unused_timelines;
};

// Sources other than the leader.
struct Sources {
  std::string relay;                        // the member to stream from; empty: the leader
  BootTime usable_at{};                     // when etcd last showed it as usable
  BootTime connect_by{};                    // it has failed if nothing streams by then
  std::pair<std::string, BootTime> failed;  // a relay that is avoided, and until when
  std::pair<Lsn, BootTime> progress;        // the end of local WAL, and since when more has been available
  std::string cloned_replica;               // the source of the last clone, until that copy replicates
};

struct RaceBackoff {
  BootTime since{};  // when the leader key was first missing
  BootTime advanced_at{};
  Lsn position;
};

struct SlotUpkeep {
  Slots planner;
  SlotPublication publication;
  SlotCopyTurn copy_turn;
  BootTime given_at{};               // the last SyncSlots
  BootTime logical_given_at{};       // the last TendLogicalSlots
  uint64_t logical_incarnation = 0;  // and the postmaster that it was for
  std::string problem;               // why a declared one could not be made
};

}  // namespace pgdba::ha
