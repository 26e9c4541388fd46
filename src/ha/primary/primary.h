// The routine of a running primary: its configuration, the admission of clients, and the keys that it maintains.
//
// Invariant (G4): clients are admitted only once n members of the sync set have flushed the end of the local WAL, or
// `sync` lists no standby. They then stay admitted as long as this postmaster runs.
#pragma once

#include <optional>

#include "ha/primary/start_list.h"
#include "ha/step/step.h"

namespace pgdba::ha {

class ClusterKeys;
class LeaderLock;
class MissingWal;
class SlotKeeper;
class SyncKeeper;
class Tenure;

class Primary {
 public:
  Primary(const LeaderLock& lock, Tenure& tenure, SyncKeeper& sync, SlotKeeper& slots, const MissingWal& missing_wal,
          ClusterKeys& cluster_keys)
      : lock_(lock),
        tenure_(tenure),
        sync_(sync),
        slots_(slots),
        missing_wal_(missing_wal),
        cluster_keys_(cluster_keys) {}

  void completed(const Finished& finished);
  void lead(Step& step);
  // While poolers drain, transactions cannot end if their commits wait for the placeholder (Y3), as under a new agent.
  void release_commits(Step& step);

  void begin_tenure() { current_ = {}; }
  // The configuration with which the server is promoted or started.
  void note_initial_config(const model::PgConfig& config) { current_.blocks_clients = config.gate_closed; }

 private:
  struct PerTenure {
    bool blocks_clients = false;             // by a decision of this agent
    std::optional<uint64_t> admitted_under;  // the postmaster that admits clients
    BootTime pooler_auth_at{};
  };

  void apply_config(Step& step);
  void decide_admission(Step& step, bool ready, model::PgConfig& want);
  void housekeep(Step& step);

  const LeaderLock& lock_;
  Tenure& tenure_;
  SyncKeeper& sync_;
  SlotKeeper& slots_;
  const MissingWal& missing_wal_;
  ClusterKeys& cluster_keys_;

  PerTenure current_;
  StartList starts_;
};

}  // namespace pgdba::ha
