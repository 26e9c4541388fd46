// A running server that pgdba has not started as a member.
//
// Invariant (G7): a server without a guardian is stopped, because nothing would stop it when the lock expires. The
// exception is one that cannot be a second writer: it was started by someone else, on data without a disk record, while
// etcd has no cluster or another one. It takes the lock only once a guardian is attached to it (guardian/stranger.h).
// Unlike a server that the guardian has started, it survives the death of both guardian and agent, so it is shown as
// having a restart pending.
#pragma once

#include "ha/step/step.h"

namespace pgdba::ha {

class LeaderLock;

class ExternalServer {
 public:
  explicit ExternalServer(const LeaderLock& lock) : lock_(lock) {}

  // Whether the running server does not belong to this cluster yet, so that nothing may stop it.
  [[nodiscard]] bool is_unmanaged(const Step& step) const;
  // Runs a restored backup until its recovery has finished.
  void finish_recovery(Step& step);
  // Also after its guardian was killed. Returns true until the server is guarded and its timeline is marked.
  bool attach_guardian(Step& step) const;

  [[nodiscard]] ActionId last_recovery() const { return recovery_; }

 private:
  const LeaderLock& lock_;

  ActionId recovery_ = 0;
};

}  // namespace pgdba::ha
