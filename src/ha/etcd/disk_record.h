// The copy of the cluster's term, members and timelines that each member keeps beside its data directory.
//
// Invariant (D2): record() is certainly on disk. It names the last leader that this member followed, and every member
// that it has seen.
//
// Invariant (R9): its acknowledged position belongs to the timeline that it records under that number.
#pragma once

#include <optional>
#include <set>
#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

class DiskRecord {
 public:
  explicit DiskRecord(std::optional<model::ClusterRecord> stored) : record_(std::move(stored)) {}

  void completed(const Step& step, const Finished& finished);
  // Notes every term that the keys or the data show. A restored etcd may know only an older one (W13).
  void note_terms(Step& step) const;
  // Writes what is new in the keys to disk.
  void update(Step& step, bool etcd_was_reset);
  // Writes the position up to which this primary can acknowledge commits, at a limited rate.
  void note_acknowledged(Step& step, const model::Position& position);
  // A leader lists a member in `sync` only once this is true.
  [[nodiscard]] bool names(const Step& step, const std::set<std::string>& members) const;
  // The term in which that local timeline began; 0 if it is not recorded.
  [[nodiscard]] model::Term term_of_timeline(const Step& step, uint32_t timeline) const;
  // That record from etcd with the returns that only this member remembers, limited to the recent ones (R8).
  [[nodiscard]] model::TimelineRecord with_known_returns(uint32_t timeline, model::TimelineRecord record) const;

  [[nodiscard]] const std::optional<model::ClusterRecord>& record() const { return record_; }

 private:
  std::optional<model::ClusterRecord> record_;
  model::Revision compared_with_ = 0;  // the revision of etcd that it agrees with
  BootTime retry_at_{};
  BootTime throttled_until_{};  // does not delay the record of this member's promotion (D5)
  BootTime next_position_at_{};
};

}  // namespace pgdba::ha
