// What this member remembers of its own PostgreSQL and of what lies on its disk.
#pragma once

#include <optional>
#include <string>
#include <utility>

#include "base/time.h"
#include "ha/action.h"
#include "model/cluster.h"

namespace pgdba::ha {

// What a primary has written and its disk has not taken yet.
struct WaitingWal {
  Lsn flushed;  // where it begins
  BootTime since{};
  bool asked = false;  // we have committed something ourselves, or tried to
};

struct ServerTimes {
  BootTime stopped_since{};  // seen stopped since then; 0: it is not
  BootTime started_since{};  // first seen after its last start
  BootTime hung_since{};     // begin of the first of the readings in a row that it did not answer
  WaitingWal wal;
  BootTime outgrown_since{};  // its replay is paused until a restart
  BootTime leftovers_at{};    // the last attempt to end what a dead postmaster left
};

// The last crash of a child process, for the member key.
struct CrashedProcess {
  int pid = 0;
  std::pair<int, uint64_t> last_reading;  // LocalPg::crashed_pid and incarnation
  BootTime reported_until{};
};

// Whether our PostgreSQL may acknowledge writes, and what the guardian was told about it.
struct Writability {
  bool may_write = false;  // it may be out of recovery
  bool by_name = false;    // the mutation of L5: a lock that bears our name is taken for ours
  bool guardian_armed = false;
  std::optional<BootTime> deadline;  // as the guardian has it
  model::Revision paused_lock =
      0;  // the revision of the lock that the disarmed guardian records for the next agent (L5)
};

// The cluster as the disks know it, should etcd lose its data (D1-D3).
struct DiskMemory {
  std::optional<model::ClusterRecord> record;  // as it certainly is on the disk
  model::Revision compared_with = 0;           // the revision of etcd with which it agrees
  std::optional<model::DataWord>
      end;                // position and nonce only: of our stopped PostgreSQL, since when nothing streamed in
  BootTime gone_since{};  // the data directory reads as empty since then
};

// A cluster that has not begun yet.
struct NewCluster {
  struct BackupRecovery {
    ActionId id = 0;
    BootTime retry_at{};
    std::string problem;
  };
  std::optional<BootTime> none_since;  // seen by this agent; nobody has begun to bootstrap
  model::LeaseId lease = 0;            // under which we asked for `initialize`; ours may be another one since
  BackupRecovery backup;               // a restored one, that begins the cluster
};

}  // namespace pgdba::ha
