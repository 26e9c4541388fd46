// Clusters in which some members run Patroni, which writes neither terms nor timeline records.
//
// Invariant (M1): once Patroni has acquired the lock, or has had the opportunity to, pgdba/term entitles no member to
// anything. Only a new term ends that state.
//
// Invariant (M3): the lock is released to a Patroni candidate only when it has the shutdown record.
#pragma once

#include <optional>
#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

class EtcdTracker;

// Patroni cannot accept an offer. It acquires a free lock, and a candidate named in `failover` does so unconditionally.
void release_to_patroni(Step& step, const Compare& lock_held, BootTime offered_at);

class MixedCluster {
 public:
  explicit MixedCluster(EtcdTracker& etcd) : etcd_(etcd) {}

  // Returns true if a leader has appeared without a new term. What is otherwise valid for one term must then be
  // forgotten.
  bool observe(const Step& step, bool owns_lock);
  void mark_term_as_ended(Step& step) const;
  // Gives Patroni's timeline a term of its own, so that positions on it can be compared in later elections (R1).
  void succeed_patroni(const Step& step, Txn& txn, model::TermRecord& term) const;

  [[nodiscard]] bool termless() const { return termless_; }
  // Including those whose keys expired together with the lock.
  [[nodiscard]] const MemberKeys& members() const { return members_; }
  [[nodiscard]] const std::string& last_leader() const { return leader_; }
  // Of the last leader, if it runs Patroni; 0 until it has published a promotion.
  [[nodiscard]] std::optional<uint32_t> patroni_timeline() const { return patroni_timeline_; }

 private:
  [[nodiscard]] bool keys_outdate_term(const Step& step) const;
  void note_timeline(const Step& step, bool patroni_leads);

  EtcdTracker& etcd_;

  bool termless_ = false;
  std::optional<model::Revision> ended_term_;  // the revision of pgdba/term that is known to be outdated
  std::string leader_;
  model::Revision leader_created_ = 0;
  std::optional<uint32_t> patroni_timeline_;
  MemberKeys members_;
  model::Revision members_revision_ = 0;
};

}  // namespace pgdba::ha
