// The election of a standby leader. It acknowledges no writes, so its successor need not wait for its lease.
//
// Invariant (C1): a member that lacks WAL from before the demotion does not lead while another member may have it.
#pragma once

#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

class DiskRecord;
class Eligibility;
class EtcdTracker;
class LocalServer;
class RemotePrimary;
class StandbyTerm;

class StandbyElection {
 public:
  StandbyElection(const EtcdTracker& etcd, const DiskRecord& disk, const LocalServer& server,
                  const Eligibility& eligibility, RemotePrimary& remote, StandbyTerm& standby_term)
      : etcd_(etcd),
        disk_(disk),
        server_(server),
        eligibility_(eligibility),
        remote_(remote),
        standby_term_(standby_term) {}

  // `claimed`: this member holds the claim on `initialize`.
  [[nodiscard]] bool applies(const Step& step, bool claimed) const;
  void compete(Step& step);

 private:
  void create_cluster(Step& step);
  std::string why_defer(Step& step);

  const EtcdTracker& etcd_;
  const DiskRecord& disk_;
  const LocalServer& server_;
  const Eligibility& eligibility_;
  RemotePrimary& remote_;
  StandbyTerm& standby_term_;
};

}  // namespace pgdba::ha
