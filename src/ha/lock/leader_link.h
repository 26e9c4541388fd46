// Whether a replica can connect to the leader's PostgreSQL. Heartbeats do not show this, because the leader opens
// their connections.
//
// Invariant: the link counts as broken only if, for a whole timeout, the leader reported that PostgreSQL was listening,
// no TCP handshake succeeded, no WAL arrived, and this member was not stalled. A refused login is a working link.
#pragma once

#include "model/replica_lease.h"

namespace pgdba::ha {

class LeaderLink {
 public:
  void heard(const model::Heartbeat& heartbeat, BootTime now);
  void connected(BootTime at);

  struct Check {
    bool probe = false;
    bool overdue = false;  // `received` should be measured more often
    BootTime next = BootTime::max();
  };
  // Called in each step of a replica that follows the leader. `received`: the end of its WAL.
  Check check(Lsn received, BootTime now);

  [[nodiscard]] Duration timeout() const;
  [[nodiscard]] bool broken(BootTime now) const;
  // The leader wants to be replaced rather than continue without standbys, so this member grants it no lease.
  [[nodiscard]] bool demands_election(BootTime now) const { return heartbeat_.yields && broken(now); }

 private:
  model::Heartbeat heartbeat_;
  Lsn received_;
  BootTime heard_at_{};
  BootTime checked_at_{};
  BootTime probed_at_{};
  BootTime working_at_{};
};

}  // namespace pgdba::ha
