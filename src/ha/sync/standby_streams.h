// Which standbys stream from this primary, and which of them can be synchronous.
//
// Invariant: a standby qualifies only once it has flushed the WAL that existed when it connected, and once the disk
// record names it (D2). Settings and tags only narrow that choice.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "ha/step/step.h"

namespace pgdba::ha {

class DiskRecord;
class LeaderLock;

// Terminates the older connection of a member that is connected twice, and would count twice (W9).
void end_duplicate_walsender(Step& step);

// A position on this primary up to which commits can be acknowledged, so that every election preserves the WAL before
// it (R9). nullopt if there is none, as in asynchronous mode.
std::optional<model::Position> acknowledged_end(const Step& step);

// The WAL that enough standbys have flushed for a commit. nullopt if this is no primary whose commits wait for any.
std::optional<Lsn> flushed_by_sync_standbys(const Step& step);

class StandbyStreams {
 public:
  StandbyStreams(const DiskRecord& disk, const LeaderLock& lock) : disk_(disk), lock_(lock) {}

  // Returns the members that qualify, or did so within reconnect_grace, in the order of preference.
  std::vector<std::string> update(const Step& step);
  // Removes cascading and lagging standbys, and sorts the others by preference.
  void rank(const Step& step, std::vector<std::string>& names) const;
  // When a primary without qualified standbys begins to commit alone.
  [[nodiscard]] BootTime commits_alone_from(const Step& step) const;
  // The preferred successor among the members that streamed until the primary stopped; empty if there is none.
  [[nodiscard]] std::string last_standby(const Step& step) const;
  // Warns while commits wait for a missing standby.
  void warn(Step& step) const;

  void begin_tenure() { current_ = {}; }
  // No standby could stream while the server was starting.
  void note_restarted_primary() { current_.streamed_at = {}; }
  void forget(const std::string& name) { current_.streams.erase(name); }

 private:
  struct Stream {
    BootTime last_streaming{};
    Lsn must_reach;
    bool caught_up = false;
  };
  struct PerTenure {
    std::map<std::string, Stream> streams;
    bool none_qualifies = false;
    BootTime none_since{};
    BootTime streamed_at{};  // when a qualified standby last streamed
  };

  [[nodiscard]] bool expected_to_cascade(const Step& step, const std::string& name) const;

  const DiskRecord& disk_;
  const LeaderLock& lock_;

  PerTenure current_;
};

}  // namespace pgdba::ha
