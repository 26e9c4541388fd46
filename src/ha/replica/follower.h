// Makes a replica that has data replicate from the leader, from a relay or from the archive.
//
// Invariant (R1, R3): PostgreSQL streams only onto WAL that is an ancestor of the leader's.
//
// Invariant (R7): a running standby whose WAL ends within a record is not directed to a timeline that begins there.
//
// Invariant (G4, G9): a former primary admits clients only once the leader's history contains its WAL and the leader
// itself admits clients.
#pragma once

#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

class DataReplacement;
class Divergence;
class EtcdTracker;
class LeaderHistory;
class LocalServer;
class MissingWal;
class Rejoin;
class RemotePrimary;
class SlotKeeper;
class UnusedTimelines;
class WalSource;

class Follower {
 public:
  Follower(const EtcdTracker& etcd, const LocalServer& server, SlotKeeper& slots, WalSource& source,
           LeaderHistory& history, MissingWal& missing_wal, Divergence& divergence, UnusedTimelines& unused_timelines,
           DataReplacement& replacement, Rejoin& rejoin, RemotePrimary& remote)
      : etcd_(etcd),
        server_(server),
        slots_(slots),
        source_(source),
        history_(history),
        missing_wal_(missing_wal),
        divergence_(divergence),
        unused_timelines_(unused_timelines),
        replacement_(replacement),
        rejoin_(rejoin),
        remote_(remote) {}

  void replicate(Step& step);

 private:
  void stop_stranded_copy(Step& step) const;
  [[nodiscard]] model::PgConfig streaming_config(const Step& step) const;
  bool conflict_delays_writes(Step& step) const;
  bool keep_streaming(Step& step, const model::PgConfig& want);
  bool waits_for_leader(Step& step) const;
  bool stop_before_gap(Step& step);
  void join_leader(Step& step, const model::PgConfig& want);
  void await_history(Step& step, const std::string& why);
  void handle_missing_wal(Step& step);
  void follow_archive(Step& step);

  const EtcdTracker& etcd_;
  const LocalServer& server_;
  SlotKeeper& slots_;
  WalSource& source_;
  LeaderHistory& history_;
  MissingWal& missing_wal_;
  Divergence& divergence_;
  UnusedTimelines& unused_timelines_;
  DataReplacement& replacement_;
  Rejoin& rejoin_;
  RemotePrimary& remote_;

  BootTime next_gap_stop_{};
};

}  // namespace pgdba::ha
