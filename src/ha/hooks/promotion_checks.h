// pre_promote and the watchdog as conditions for becoming a primary.
//
// Invariant (K1): a standby is promoted only after pre_promote has succeeded while this member held the lock.
//
// Invariant (H1, H2): after a canceled promotion, the lock is offered only to a member that has all local WAL, and this
// member does not become a primary in the same tenure.
#pragma once

#include <optional>
#include <set>
#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

class Eligibility;
class EtcdTracker;
class LeaderLock;
class LocalServer;
class LockOffer;
class SlotKeeper;

class PromotionChecks {
 public:
  struct Conditions {
    std::optional<BootTime> held_until;  // nullopt unless this member holds the lock
    bool guardian_armed = false;
    bool shuts_down = false;
  };

  PromotionChecks(const EtcdTracker& etcd, const LeaderLock& lock, const LocalServer& server, Eligibility& eligibility,
                  const LockOffer& offer, SlotKeeper& slots)
      : etcd_(etcd), lock_(lock), server_(server), eligibility_(eligibility), offer_(offer), slots_(slots) {}

  // Returns true if the watchdog allows the server to become a primary now.
  bool await_watchdog(Step& step);
  // Returns true once pre_promote has succeeded.
  bool await_pre_promote(Step& step);
  [[nodiscard]] bool runs_pre_promote(const Step& step) const;
  // After the promotion was canceled: passes the lock on, or releases it.
  void give_up(Step& step);
  // What pre_promote and the watchdog must be doing after this step.
  HookOrders orders(Step& step, const Conditions& conditions);

  void begin_tenure() { current_ = {}; }
  [[nodiscard]] bool canceled() const { return !current_.failure.empty(); }

 private:
  struct PerTenure {
    uint64_t run = 0;  // of pre_promote
    bool awaits_watchdog = false;
    std::string failure;
    BootTime failed_at{};
    std::set<std::string> offered_to;
  };

  void cancel(Step& step, const std::string& why);
  bool offer_lock_to_standby(Step& step);

  const EtcdTracker& etcd_;
  const LeaderLock& lock_;
  const LocalServer& server_;
  Eligibility& eligibility_;
  const LockOffer& offer_;
  SlotKeeper& slots_;

  PerTenure current_;
  uint64_t runs_ = 0;
  std::optional<BootTime> watchdog_deadline_;
};

}  // namespace pgdba::ha
