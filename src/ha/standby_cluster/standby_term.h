// The beginning and the end of standby terms, and the demotion of a cluster.
//
// Invariant (L6): no server becomes a primary in a standby term. Only the lock holder changes the kind of term, in a
// transaction that compares `leader` and `config`.
//
// Invariant (C1): a demotion loses no acknowledged write. Until the standby term begins, leaders are elected as in any
// other cluster. The term then records the end of the leader's WAL, and a member that lacks it does not lead.
//
// Invariant (C2): the remote primary's timelines are recorded in etcd before they are streamed.
//
// Invariant (C8): a standby term keeps the last configured restore_command until the promotion is complete.
#pragma once

#include <optional>
#include <string>

#include "ha/election/acquisition.h"
#include "ha/step/step.h"

namespace pgdba::ha {

class Eligibility;
class LeaderLock;
class LocalServer;
class LockOffer;
class PrimaryHealth;
class Tenure;

bool lacks_demoted_wal(const Step& step);
// Gives such timelines a mark that matches no other.
void mark_ambiguous_timelines(Step& step);

class StandbyTerm {
 public:
  StandbyTerm(LeaderLock& lock, const LocalServer& server, Tenure& tenure, PrimaryHealth& health,
              const LockOffer& offer, Eligibility& eligibility, Acquisition& acquisition)
      : lock_(lock),
        server_(server),
        tenure_(tenure),
        health_(health),
        offer_(offer),
        eligibility_(eligibility),
        acquisition_(acquisition) {}

  // pg_hba.conf does not affect existing sessions, so a standby is restarted. A primary is stopped by demote_cluster().
  void disconnect_superseded_clients(Step& step) const;
  // `txn` can already change the timeline records.
  void begin(Step& step, Txn txn, const std::string& why);
  // Begins an ordinary term, in which the standby leader is promoted.
  void end(Step& step, const std::optional<model::SyncState>& first_sync, bool abandons_archive);
  void resign(Step& step, const std::string& why);
  // The duty of the lock holder in any other term, once the configuration names a remote primary.
  void demote_cluster(Step& step);
  // Marks the local timeline and those of `source`, first on disk and then in etcd. Returns true when both are current.
  // A changed restore_command is recorded first.
  bool record_timelines(Step& step, const UpstreamHistory* source);

 private:
  void change_term(Step& step, Txn txn, const Claim& claim);

  LeaderLock& lock_;
  const LocalServer& server_;
  Tenure& tenure_;
  PrimaryHealth& health_;
  const LockOffer& offer_;
  Eligibility& eligibility_;
  Acquisition& acquisition_;
};

}  // namespace pgdba::ha
