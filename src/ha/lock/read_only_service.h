// Reads without etcd. A primary stops at its deadline. While etcd stays silent, it is started again as a standby
// without a source, so that clients can read.
//
// Invariant (G8): clients read nothing that the next leader may lack. They are admitted once |V| - q members of a
// certain `sync` (Y4) have flushed the end of the local WAL, which every election preserves. In asynchronous mode
// nothing is guaranteed, so they do not wait.
//
// Invariant (H4): when etcd responds, the server is killed. A fast shutdown would mark the end of its WAL as clean.
#pragma once

#include "ha/standby_cluster/remote_primary.h"
#include "ha/step/step.h"

namespace pgdba::ha {

class LocalServer;
class PrimaryHealth;
class Tenure;

class ReadOnlyService {
 public:
  struct Conditions {
    bool etcd_is_silent = false;
    bool may_begin = false;  // this member holds the lock and is not in an election
  };

  ReadOnlyService(const LocalServer& server, Tenure& tenure, PrimaryHealth& health)
      : server_(server), tenure_(tenure), health_(health) {}

  // Begins or ends the service. Returns true while it is active.
  bool update(Step& step, const Conditions& conditions);
  void serve(Step& step, bool etcd_is_silent, bool sync_is_certain, const RemotePrimary& remote) const;

  void begin_tenure() { active_ = false; }

 private:
  const LocalServer& server_;
  Tenure& tenure_;
  PrimaryHealth& health_;

  bool active_ = false;
};

}  // namespace pgdba::ha
