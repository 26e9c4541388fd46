// The return of the last leader with its own data.
//
// Invariant (W6): no other member has led since, because the transaction compares the term and `sync`, which name it.
//
// Invariant (H4): a disk can lose the end of its WAL. After an unclean stop, the member returns only once q + 1 voters
// confirm that they are not ahead of it. Each acknowledged write is on one of them.
//
// Invariant (H6): even after a clean stop, it does not return with data that is older than the cluster's.
#pragma once

#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

class Acquisition;
class DiskRecord;
class Eligibility;
class EtcdTracker;
class LeaderLock;
class LocalServer;

inline constexpr const char* kDoubtfulWal =
    "no leader: local WAL may be incomplete after a PANIC or a gap; another member must take over, or the operator "
    "must decide";
inline constexpr const char* kOlderData =
    "no leader: this member's data is older than the cluster's; start a member with newer data, or to accept the loss, "
    "run: pgdba cluster recover";

class FormerLeader {
 public:
  FormerLeader(const EtcdTracker& etcd, const DiskRecord& disk, const LeaderLock& lock, const LocalServer& server,
               const Eligibility& eligibility, Acquisition& acquisition)
      : etcd_(etcd), disk_(disk), lock_(lock), server_(server), eligibility_(eligibility), acquisition_(acquisition) {}

  void resume(Step& step);

 private:
  [[nodiscard]] const Peer* response_since_stop(const Step& step, const std::string& name) const;
  bool has_only_copy(Step& step) const;
  bool wal_is_complete(Step& step) const;
  bool data_is_current(Step& step, const model::Position& end) const;
  bool voters_have_no_more(Step& step, const model::Position& end, bool chosen) const;
  void record_return(Step& step, Txn& txn) const;

  const EtcdTracker& etcd_;
  const DiskRecord& disk_;
  const LeaderLock& lock_;
  const LocalServer& server_;
  const Eligibility& eligibility_;
  Acquisition& acquisition_;
};

}  // namespace pgdba::ha
