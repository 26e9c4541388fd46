// The leader key: whether the current keys show it as this member's, and the transactions that move or release it.
//
// Invariant (L5): the lock is identified by its lease and revision, never by the member's name alone.
#pragma once

#include <string>

#include "ha/lock/lease.h"
#include "ha/step/step.h"

namespace pgdba::ha {

class LeaderLock : public Lease {
 public:
  using Lease::Lease;

  void begin_tenure(const Step& step, model::Revision leader_mod, model::Term term, EtcdTerm etcd_term);
  // Continues with the lock that the guardian's page records.
  void inherit(const Step& step);
  void note_result(const Step& step, const Finished& finished);
  void note_etcd_reset(const Step& step);
  void observe(const Step& step);
  void renew(Step& step);
  // The keys show the lock that this member holds.
  [[nodiscard]] bool is_owner(const Step& step) const;
  // The leader key has this member's name and that lease.
  [[nodiscard]] bool names_member(const Step& step, model::LeaseId lease) const;
  // The condition that makes a transaction depend on holding the lock.
  [[nodiscard]] Compare still_held() const;
  // Forgets a lock whose key was deleted or rewritten, although no confirmation has failed yet. Returns true if it did.
  bool forget_if_replaced(const Step& step);
  void move_to_new_ttl(Step& step);
  void release(Step& step, const std::string& why) const;
  // Deletes a key that is on this member's lease although it does not own the lock. Returns true if there is one.
  // The server must not be able to write.
  bool release_unusable(Step& step) const;

  // When this member acquired the lock, or inherited it from a previous agent.
  [[nodiscard]] BootTime held_since() const { return held_since_; }

 private:
  BootTime held_since_{};
};

}  // namespace pgdba::ha
