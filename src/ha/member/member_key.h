// This member's key under members/.
//
// Invariant: a change that other members or poolers act on is written at once. While writes wait for a new primary,
// changes that are only displayed are delayed by up to waits::kMemberKeyLags, because each write delays the next one.
#pragma once

#include <optional>
#include <utility>

#include "ha/step/step.h"

namespace pgdba::ha {

class EtcdTracker;
class LeaderLock;
class Requests;
class Tenure;

class MemberKey {
 public:
  // What the key reports from other parts.
  struct Progress {
    bool promoting = false;
    bool lacks_wal = false;
    bool leaves_sync_set = false;  // before the data is replaced (W9)
    bool has_newer_data_than_etcd = false;
    std::string lost_timeline;
    bool restarts_for_slots = false;
  };

  MemberKey(const EtcdTracker& etcd, const LeaderLock& lock, const Tenure& tenure, const Requests& requests)
      : etcd_(etcd), lock_(lock), tenure_(tenure), requests_(requests) {}

  void completed(const Finished& finished);
  void note_crashed_process(const Step& step);
  void publish(Step& step, const Progress& progress);

  [[nodiscard]] model::Role role() const { return written_.role; }
  // The last write was refused or not answered.
  [[nodiscard]] bool write_failed() const { return write_failed_; }
  void note_etcd_reset() { revision_ = 0; }

 private:
  [[nodiscard]] model::PgState state_of_server(const Step& step) const;
  void add_role(const Step& step, bool promoting, model::Member& m) const;
  [[nodiscard]] model::Member current_value(const Step& step, const Progress& progress) const;
  [[nodiscard]] bool writes_wait_for_primary(const Step& step, const model::Member& me) const;
  bool has_urgent_change(Step& step, const model::Member& me);

  const EtcdTracker& etcd_;
  const LeaderLock& lock_;
  const Tenure& tenure_;
  const Requests& requests_;

  model::Member written_;
  model::LeaseId lease_ = 0;
  BootTime written_at_{};
  std::optional<BootTime> outdated_at_;  // in more than its positions
  model::Revision revision_ = 0;         // of the last successful write
  bool write_failed_ = false;

  int crashed_pid_ = 0;                    // of the last child process that crashed
  std::pair<int, uint64_t> last_reading_;  // LocalPg::crashed_pid and incarnation
  BootTime crash_reported_until_{};
};

}  // namespace pgdba::ha
