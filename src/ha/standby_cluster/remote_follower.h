// The standby leader's replication from the remote primary.
//
// Invariant (C2): it connects to a remote server only if local WAL is part of that server's history.
//
// Invariant: the standby leader replaces its data before the other members do, so that a copy remains.
#pragma once

#include <optional>
#include <string>

#include "ha/replica/wal_stall.h"
#include "ha/standby_cluster/remote_wal.h"
#include "ha/step/step.h"

namespace pgdba::ha {

class LocalServer;
class Rejoin;
class RemotePrimary;
class StandbyTerm;
class UnusedTimelines;

class RemoteFollower {
 public:
  RemoteFollower(const LocalServer& server, UnusedTimelines& unused_timelines, Rejoin& rejoin, RemotePrimary& remote,
                 StandbyTerm& standby_term)
      : server_(server),
        unused_timelines_(unused_timelines),
        rejoin_(rejoin),
        remote_(remote),
        standby_term_(standby_term) {}

  // Returns true if the server runs with the right configuration.
  bool replicate(Step& step);

  void note_copy_begun() {
    why_cloning_.clear();
    stall_ = {};
  }

 private:
  bool resolve_divergence(Step& step, const UpstreamHistory& source, WalRelation relation);
  bool resolve_missing_wal(Step& step, const UpstreamHistory& source);
  std::optional<model::PgConfig> choose_config(Step& step);

  const LocalServer& server_;
  UnusedTimelines& unused_timelines_;
  Rejoin& rejoin_;
  RemotePrimary& remote_;
  StandbyTerm& standby_term_;

  WalStall stall_;
  BootTime streamed_at_{};
  std::string why_cloning_;  // while the server is being stopped for that
};

}  // namespace pgdba::ha
