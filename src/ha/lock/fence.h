// Stops a server that must not accept writes, and gives the guardian the deadline at which it does the same.
//
// Invariant: outside a pause, a server that may write is stopped as soon as another member owns the lock (W11), the
// lock is lost, or its deadline is near (L1, L2). The guardian knows each deadline before the server can write under
// it.
#pragma once

#include <optional>

#include "ha/step/step.h"

namespace pgdba::ha {

class ExternalServer;
class FailsafeLeader;
class LeaderLock;
class LocalServer;
class Tenure;

class Fence {
 public:
  Fence(LeaderLock& lock, const FailsafeLeader& failsafe, LocalServer& server, const ExternalServer& external,
        const Tenure& tenure)
      : lock_(lock), failsafe_(failsafe), server_(server), external_(external), tenure_(tenure) {}

  // Takes over the guardian's page in the first step. Returns true if the previous agent held the lock.
  bool inherit(const Step& step);
  // Returns true if the server is being stopped. Nothing else is then decided in this step.
  bool enforce(Step& step);
  // Called after all other actions of the step have been requested.
  void arm_guardian(Step& step);

  [[nodiscard]] bool guardian_armed() const { return armed_; }
  // Only without rule L5: a lock with this member's name is treated as its own.
  [[nodiscard]] bool adopts_by_name() const { return by_name_; }
  void stop_adopting_by_name() { by_name_ = false; }

 private:
  bool stop_without_lock(Step& step);

  LeaderLock& lock_;
  const FailsafeLeader& failsafe_;
  LocalServer& server_;
  const ExternalServer& external_;
  const Tenure& tenure_;

  bool armed_ = false;
  std::optional<BootTime> deadline_;  // as the guardian has it
  model::Revision paused_lock_ = 0;   // the lock that the disarmed guardian records for the next agent (L5)
  bool by_name_ = false;
};

}  // namespace pgdba::ha
