// What the owner of the leader lock remembers.
#pragma once

#include <map>
#include <set>
#include <string>

#include "base/time.h"
#include "ha/action.h"
#include "ha/hooks.h"
#include "ha/state/failsafe.h"
#include "ha/support.h"
#include "model/cluster.h"
#include "model/local.h"

namespace pgdba::ha {

struct StandbyStream {
  BootTime last_streaming{};
  Lsn join_at;  // flush this far before being listed
  bool caught_up = false;
};

// An owner that is no primary which answers.
struct NotServing {
  BootTime first{};       // since then; 0: it serves
  BootTime since{};       // the last time that it had just tried in earnest
  BootTime recovering{};  // it tries now
};

// The schedule of the replica lease.
struct Heartbeats {
  BootTime next_at{};
  BootTime deadline{};  // for the guardian, from the grants
  // When each condition last held.
  BootTime serving_at{};
  BootTime supported_at{};
  BootTime unobstructed_at{};
  bool inherited_writes = false;  // a previous agent's write of `sync` can still be applied (Y4)
};

// What it has done and seen since it took the lock. An acquisition begins anew: tenure = {}.
struct Tenure {
  BootTime since{};
  bool led = false;  // our PostgreSQL has been a primary
  bool promote_given = false;
  BootTime promote_since{};
  uint64_t promote_incarnation = 0;
  PromotionChecks checks;
  bool gate_shut = false;                      // this agent has closed it, and not opened it since
  std::optional<uint64_t> opened_incarnation;  // the postmaster whose gate is open
  bool promotion_failed = false;               // the lock goes as soon as postgres is stopped
  bool reads_only = false;                     // etcd is silent, and our PostgreSQL serves reads (G8)
  bool planned_stop = false;                   // the stop of our primary was ours: a switchover or a shutdown
  bool crashed = false;
  BootTime crashed_at{};
  bool handover_tried = false;
  BootTime election_asked_at{};  // of the voters
  bool offer_uncertain =
      false;  // a write of the switchover key has no answer and may still land; it compares the leader key's revision
  bool demoting = false;  // the primary was stopped because the cluster becomes a standby cluster
  // The promotion of a standby cluster, before its term begins.
  BootTime promotion_wanted_at{};
  std::pair<Lsn, BootTime> replayed;  // the last progress of replay
  bool archive_abandoned = false;
  bool users_done = false;
  bool checkpoint_done = false;  // after promotion
  bool checkpoint_asked = false;
  BootTime pooler_auth_at{};  // EnsurePoolerAuth was given out
  bool active_empty = false;  // nobody is fit to be synchronous
  BootTime active_since_empty{};
  BootTime active_streamed_at{};  // when somebody who is fit for that was last seen to stream
  std::map<std::string, StandbyStream> streams;
  bool sole_standby_silent = false;
  NotServing not_serving;
  Support support;
  Heartbeats heartbeats;
  FailsafeLeader failsafe;
};

// What a primary keeps in order, whichever acquisition it leads by.
struct Upkeep {
  uint64_t led_incarnation = 0;  // the postmaster that led last
  bool rewrite_sync =
      false;  // `sync` is written again as it is, so that no write without an answer lands after it (Y4)
  bool sync_confirmed = false;  // as of the last step
  BootTime wal_written_at{};
  BootTime status_at{};
  BootTime history_files_at{};  // the earliest next attempt to write missing ones
};

// The start of the running primary, and the starts before it.
struct OwnStart {
  std::optional<WallTime> postmaster;  // its start time
  BootTime deadline{};                 // of the search, and then of the first write to etcd
  ActionId search = 0;
  std::optional<std::vector<model::StartRecord>> found;  // empty if the search failed
  model::PrimaryStarts starts;
  bool listed = false;  // `starts` ends with this start
  bool published = false;
  BootTime written_at{};
  model::SyncNames written_under;
};

// A planned change of primary, or a restart for which poolers hold. It has its record in etcd; this is what the record
// does not say.
struct Draining {
  bool checkpointed = false;
  Lsn to_reach{};  // the end of our WAL when a candidate was looked for: who gets there soon catches up when writes
                   // stop
  BootTime to_reach_at{};                      // 0: nobody is looked for
  bool behind = false;                         // somebody could take over, but for this
  BootTime since{};                            // it was published
  std::pair<model::Revision, BootTime> first;  // the request that it was published for, and when for the first time
  Duration grace{};                            // so long transactions may go on
  bool terminate_clients = false;              // open transactions do not cancel the switchover
  std::set<std::string> poolers;               // registered then
  BootTime offered_at{};                       // postgres is stopped, and the candidate may take the lock
};

}  // namespace pgdba::ha
