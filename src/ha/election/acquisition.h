// The transaction that takes the leader lock. Each way of becoming the leader supplies its own conditions.
//
// Invariant (W6): the transaction compares everything that the decision rests on, and writes `leader`, the term, `sync`
// and the new timeline together, under a lease that has just been renewed (W14).
//
// Invariant (R1): a new timeline has a number that neither etcd nor the local files know.
#pragma once

#include <optional>
#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

class DiskRecord;
class EtcdTracker;
class FailsafeConsent;
class LeaderLock;
class MixedCluster;

struct Claim {
  std::string cause;  // for pgdba/term
  std::string reason;
  std::optional<uint32_t> timeline{};  // a new one
  std::optional<model::SyncState> sync{};
  bool continues_term = false;                      // the same primary is still running
  const model::TermRecord* standby_term = nullptr;  // the timeline and positions of a standby term
  bool abandons_archive = false;
  bool forced = false;               // by the operator (D3)
  bool replaces_older_copy = false;  // R8
  model::Term skipped_terms = 0;
  std::optional<model::Position> covers_writes{};  // a local position that no acknowledged write is past (R9)
};

Txn leader_and_sync_unchanged(const Step& step);
Txn leader_absent_and_sync_unchanged(const Step& step);
// Adds `initialize`, and `config` if it is missing.
void create_cluster_keys(const Step& step, Txn& txn, const std::string& system_id);
std::optional<model::SyncState> current_sync(const Step& step);
// The sync set in which this member and the old leader have changed places.
model::SyncState sync_after(const Step& step, const std::string& old_leader);
std::string why_leader_is_gone(const Step& step);

class Acquisition {
 public:
  struct Acquired {
    model::Revision leader_mod = 0;
    model::Term term = 0;
    EtcdTerm etcd_term;
  };

  Acquisition(const EtcdTracker& etcd, const DiskRecord& disk, const MixedCluster& mixed, LeaderLock& lock,
              const FailsafeConsent& consent)
      : etcd_(etcd), disk_(disk), mixed_(mixed), lock_(lock), consent_(consent) {}

  // Returns the lock if this completion has acquired it.
  std::optional<Acquired> completed(Step& step, const Finished& finished);
  // Returns the lock if the keys show that an unanswered transaction has acquired it.
  std::optional<Acquired> observe(const Step& step);
  [[nodiscard]] uint32_t next_timeline(const Step& step) const;
  // Only the member that began the newest timeline, and stopped on it, may continue to write on it.
  [[nodiscard]] bool stopped_on_own_timeline(const Step& step) const;
  // Completes `txn` and sends it, unless it has to wait. Callers repeat the call in each step.
  void acquire(Step& step, Txn txn, const Claim& claim);

  void forget_unanswered() { may_be_applied_.reset(); }
  // Why the previous leader was replaced, for the history.
  [[nodiscard]] const std::string& predecessor_fate() const { return predecessor_fate_; }
  void note_predecessor_fate(std::string text) { predecessor_fate_ = std::move(text); }

 private:
  [[nodiscard]] model::TermRecord term_for(const Step& step, const Claim& claim) const;

  const EtcdTracker& etcd_;
  const DiskRecord& disk_;
  const MixedCluster& mixed_;
  LeaderLock& lock_;
  const FailsafeConsent& consent_;

  bool unanswered_ = false;
  model::Revision compared_ = 0;                   // the revision of `leader` that the last transaction compared
  std::optional<model::Revision> may_be_applied_;  // the same for one that was not answered
  std::string predecessor_fate_;
};

}  // namespace pgdba::ha
