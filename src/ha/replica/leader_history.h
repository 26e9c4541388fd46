// Queries the leader's PostgreSQL for its timeline, history and position.
//
// Invariant: a response counts only if it comes from the current leader, in the current term, and from this cluster.
#pragma once

#include "ha/step/step.h"

namespace pgdba::ha {

class EtcdTracker;
class LocalServer;

// The last response, if it is from the leader in its role as the leader; otherwise null.
const UpstreamHistory* response_of_leader(const Step& step);

class LeaderHistory {
 public:
  LeaderHistory(const EtcdTracker& etcd, const LocalServer& server) : etcd_(etcd), server_(server) {}

  // The same, if it was requested in the current term. Patroni reports no term.
  [[nodiscard]] const UpstreamHistory* current(const Step& step) const;
  void request(Step& step);
  // Also asks whether the leader still has the WAL from `next` on.
  void request_segment(Step& step, Lsn next);
  // Whether this member has everything that the leader had after the local server's last start.
  bool caught_up(Step& step);

  void forget_leader() { asked_at_ = {}, target_ = {}; }

 private:
  // What the leader had when it was first asked after the local server's last start.
  struct Target {
    BootTime started{};
    model::Term term = -1;
    Lsn end;
  };

  const EtcdTracker& etcd_;
  const LocalServer& server_;

  BootTime asked_at_{};
  Target target_;
};

}  // namespace pgdba::ha
