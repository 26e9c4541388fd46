// The standby leader's preparation for becoming a primary, once the configuration no longer names a remote primary.
//
// Invariant (C5): a planned promotion waits for all WAL of the other site.
//
// Invariant (C7): the first `sync` lists only members that have flushed all of the leader's WAL.
//
// Invariant (C8): the archive is abandoned only with a warning, and not for a recovery conflict or an apply delay.
#pragma once

#include <optional>

#include "ha/step/step.h"

namespace pgdba::ha {

class LocalServer;
class StandbyStreams;
class StandbyTerm;

class ClusterPromotion {
 public:
  ClusterPromotion(const LocalServer& server, const StandbyStreams& streams, StandbyTerm& standby_term)
      : server_(server), streams_(streams), standby_term_(standby_term) {}

  void proceed(Step& step);
  // Called in each step of a primary.
  static void warn_of_abandoned_archive(Step& step);
  void completed(const Finished& finished);

  void begin_tenure() { current_ = {}; }
  void cancel() { current_ = {}; }

 private:
  struct PerTenure {
    BootTime wanted_at{};
    Lsn replayed;
    BootTime replayed_at{};
    BootTime archive_exhausted_at{};
    int restore_command_pid = 0;
    std::optional<bool> reached_archive_end;  // the result of CheckArchiveEnd
    bool slow_archive = false;
    bool archive_abandoned = false;
  };

  [[nodiscard]] bool is_archive_pending(const Step& step) const;
  void note_progress(const Step& step);
  bool finish_replay(Step& step);
  [[nodiscard]] std::optional<model::SyncState> first_sync(const Step& step) const;

  const LocalServer& server_;
  const StandbyStreams& streams_;
  StandbyTerm& standby_term_;

  PerTenure current_;
};

}  // namespace pgdba::ha
