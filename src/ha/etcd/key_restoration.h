// Recreates the cluster's keys after etcd was wiped or restored while the agents kept running.
//
// Invariant (W13): only the leader of the newest remembered term takes the lock, with the previous sync set, and only
// after |V| - q voters have reported that they know no newer term. Any q + 1 voters that could have elected another
// leader include one of them.
#pragma once

#include "ha/step/step.h"

namespace pgdba::ha {

class Acquisition;
class DiskRecovery;
class EtcdTracker;
class LocalServer;

class KeyRestoration {
 public:
  KeyRestoration(const EtcdTracker& etcd, LocalServer& server, Acquisition& acquisition, DiskRecovery& recovery)
      : etcd_(etcd), server_(server), acquisition_(acquisition), recovery_(recovery) {}

  void restore(Step& step);

 private:
  void restore_from_memory(Step& step);
  void add_remembered_keys(const Step& step, Txn& txn) const;
  void restore_as_leader(Step& step);
  void name_last_leader(Step& step);

  const EtcdTracker& etcd_;
  LocalServer& server_;
  Acquisition& acquisition_;
  DiskRecovery& recovery_;
};

}  // namespace pgdba::ha
