// The remote servers of a standby cluster: selects the source, and relates the local WAL to it.
//
// Invariant (C3): data is discarded only for a remote primary of the same database system, which answered after local
// WAL stopped advancing, and which is not older than a timeline that came from the remote side.
//
// Invariant (C6): a member that blocks clients admits them only if a change of roles preserves all of its WAL that this
// cluster wrote. Streaming from the standby leader does not prove that. PostgreSQL also streams when it is ahead of its
// source within one segment, and the leader itself can have WAL that the remote primary lacks.
#pragma once

#include <map>
#include <span>
#include <string>

#include "ha/standby_cluster/remote_wal.h"
#include "ha/step/step.h"

namespace pgdba::ha {

class DataReplacement;

std::span<const std::string> remote_urls(const Step& step);
WalRelation relation_to(const Step& step, UpstreamHistory source);
bool may_be_deposed(const Step& step, const UpstreamHistory& source);
// A site does not discard WAL that it wrote itself until that WAL has been saved (C4).
bool has_unsaved_wal(const Step& step);

class RemotePrimary {
 public:
  explicit RemotePrimary(DataReplacement& replacement) : replacement_(replacement) {}

  void completed(const Step& step, const Finished& finished);
  // Returns true once every server has recently answered or failed. `next`: see FetchHistory.
  bool query(Step& step, Lsn next = {});
  // The newest primary, or else the most advanced standby; null if none responds. Its `from` is its conn_url.
  [[nodiscard]] const UpstreamHistory* source(const Step& step) const;
  [[nodiscard]] std::string why_no_source(const Step& step) const;
  void note_end_of_wal(const Step& step);
  // Whether the remote primary now decides which WAL counts, so that what it lacks may be discarded (C1, C4).
  bool supersedes_local_wal(Step& step);
  // Clones or rewinds from the remote primary.
  void copy(Step& step, const std::string& why, bool by_clone);
  // For a standby of any cluster that has met the other conditions. Clients that are already admitted stay admitted.
  void admit_clients(const Step& step, model::PgConfig& want) const;
  // Also queries the remote primary, whose response can end that state.
  void warn_of_blocked_clients(Step& step);

  // As of note_end_of_wal(). Only a response that was requested later can show that this WAL has diverged.
  [[nodiscard]] const model::Position& local_end() const { return end_; }
  [[nodiscard]] BootTime local_end_since() const { return end_since_; }

 private:
  struct Query {
    bool pending = false;
    BootTime finished_at{};
    std::string error;  // empty if View::remote has the response
  };

  [[nodiscard]] bool may_lose_local_wal(const Step& step) const;

  DataReplacement& replacement_;

  std::map<std::string, Query> queries_;  // by conn_url
  model::Position end_;
  BootTime end_since_{};
};

}  // namespace pgdba::ha
