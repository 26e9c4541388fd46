// Detects a lock holder that cannot serve: its disk accepts no writes, or its server does not start or respond. Such a
// member keeps all others from leading.
//
// Invariant: a primary that accepts clients is not given up because it refuses the agent. Roles and databases are
// replicated, so every other member would refuse its agent too. The deadline and the guardian still apply (H5).
//
// Invariant: a promotion is not given up while replay advances. A restart would repeat that replay.
#pragma once

#include "ha/step/step.h"

namespace pgdba::ha {

class PrimaryHealth {
 public:
  void completed(const Step& step, const Finished& finished);
  [[nodiscard]] bool disk_hangs(const Step& step) const;
  // Called in each step of the lock holder.
  void watch(Step& step, bool runs_pre_promote);
  // Whether the lock should be released to another member. Without voters, the server must be stopped first (G1).
  [[nodiscard]] bool cannot_serve(const Step& step) const;
  // Kills a server that answers no query. That is then handled as a crash.
  void stop_if_hung(Step& step);

  // The time without service counts again from the next step.
  void restart_clock() { outage_ = {}; }
  void note_response() { hung_since_ = {}; }

 private:
  // WAL that the primary has inserted but not flushed.
  struct UnflushedWal {
    Lsn begins;
    BootTime since{};
    bool committed = false;  // the agent has tried to commit since
  };
  struct Outage {
    BootTime first{};  // 0 while it serves
    BootTime last_attempt{};
    BootTime attempt_since{};  // 0 between attempts
  };

  void watch_disk(Step& step);
  [[nodiscard]] BootTime gives_up_at(const Step& step) const;

  UnflushedWal wal_;
  Outage outage_;
  Lsn replayed_;
  BootTime hung_since_{};
};

}  // namespace pgdba::ha
