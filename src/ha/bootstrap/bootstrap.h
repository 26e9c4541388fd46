// Creates a new cluster. The member that claims `initialize` runs initdb and becomes the leader.
//
// Invariant (D1): no empty database is created while a member has data. Each member with data writes pgdba/data/NAME
// first. Both the claim and the transaction that ends the bootstrap require that there is no such key. An empty member
// also waits for bootstrap_delay and, if it remembers a cluster, for each member of that cluster.
//
// Invariant: after a failed bootstrap, the keys are removed only by the member that created them, and only if the
// cluster was never complete. The term stays, because terms only grow.
#pragma once

#include <optional>

#include "ha/step/step.h"

namespace pgdba::ha {

class Acquisition;
class DiskRecord;
class Eligibility;
class LeaderLock;
class LocalServer;
class RemotePrimary;

class Bootstrap {
 public:
  Bootstrap(const DiskRecord& disk, const LeaderLock& lock, const LocalServer& server, const Eligibility& eligibility,
            Acquisition& acquisition, RemotePrimary& remote)
      : disk_(disk),
        lock_(lock),
        server_(server),
        eligibility_(eligibility),
        acquisition_(acquisition),
        remote_(remote) {}

  // This member holds the claim on `initialize`.
  [[nodiscard]] bool has_claim(const Step& step) const;
  // While etcd has no cluster.
  void proceed(Step& step);
  // After a bootstrap has failed permanently: removes its keys and exits, as Patroni does.
  void abandon(Step& step) const;

 private:
  bool others_may_have_data(Step& step) const;
  void claim(Step& step);

  const DiskRecord& disk_;
  const LeaderLock& lock_;
  const LocalServer& server_;
  const Eligibility& eligibility_;
  Acquisition& acquisition_;
  RemotePrimary& remote_;

  std::optional<BootTime> unclaimed_since_;
  model::LeaseId claim_lease_ = 0;  // this member may have another lease by now
};

}  // namespace pgdba::ha
