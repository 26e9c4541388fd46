// Failsafe mode on the leader: the `failsafe` key, and the requests that extend the deadline without etcd.
//
// Invariant: the deadline is extended only while every member that could become the leader is bound by its consent.
// These are the voters and the members of each value that the key may have (F4). A consent counts from when it was
// requested (F5). The key changes only while the deadline depends on etcd alone.
//
// Invariant: only a primary that serves clients sends requests. Otherwise a leader that cannot reach etcd to release
// its lock would prevent an election indefinitely.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "ha/lock/support.h"
#include "ha/step/step.h"

namespace pgdba::ha {

class LeaderLock;
class ReplicaLease;
class SlotKeeper;

class FailsafeLeader {
 public:
  struct Conditions {
    bool may_write = false;
    bool disk_hangs = false;
    bool etcd_was_reset = false;
  };

  FailsafeLeader(const LeaderLock& lock, const ReplicaLease& replica_lease, const SlotKeeper& slots)
      : lock_(lock), replica_lease_(replica_lease), slots_(slots) {}

  // The time by which the primary must have stopped: the latest that etcd, the grants or the consents allow.
  [[nodiscard]] std::optional<BootTime> lock_deadline() const;
  [[nodiscard]] std::optional<BootTime> supported_until(BootTime now, Duration failure_timeout) const;
  [[nodiscard]] bool leads_by_consent(const Step& step) const;
  [[nodiscard]] bool etcd_is_silent(const Step& step) const;
  // The keys, with the positions that the members have reported in their replies.
  [[nodiscard]] model::ClusterView completed_keys(const Step& step) const;
  void completed(const Finished& finished);
  // Returns true if the key is being written.
  bool publish_key(Step& step);
  // Requests and counts consents while etcd does not confirm the lock.
  void renew(Step& step, const Conditions& conditions);

  void begin_tenure() { tenure_ = {}; }
  void inherit() { tenure_.inherited = true; }
  // Not all members consent, so the primary must stop.
  [[nodiscard]] bool abandoned() const { return tenure_.outage.abandoned_at.has_value(); }
  [[nodiscard]] bool active(BootTime now) const { return now < tenure_.active_until; }

 private:
  struct Reply {
    BootTime sent_at{};  // of the last request that was accepted
    Duration ttl{};
    Lsn lsn;
    std::string problem;  // of the last request
  };
  // One period in which etcd does not confirm the lock.
  struct Outage {
    BootTime begins_at{};
    BootTime request_at{};
    BootTime renewed_at{};
    BootTime deadline{};
    std::optional<BootTime> abandoned_at;
    std::map<std::string, Reply> replies;
  };
  struct PerTenure {
    bool inherited = false;  // the lock comes from a previous agent
    bool confirmed = false;  // etcd has confirmed the lock to this agent
    std::optional<BootTime> etcd_deadline;
    BootTime active_until{};  // only reported
    PossibleValues<model::FailsafeMembers> key;
    std::optional<model::Revision> first_revision;  // a previous agent's write can be applied until this changes
    BootTime write_at{};
    BootTime remove_at{};  // members have until then to recreate keys that expired during an outage
    Outage outage;
  };

  [[nodiscard]] bool key_is_known(const Step& step) const;
  [[nodiscard]] std::optional<model::FailsafeMembers> required_members(const Step& step) const;
  [[nodiscard]] bool serves(const Step& step) const;
  void request_consent(Step& step, const model::FailsafeMembers& members);
  void count_consents(Step& step, const model::FailsafeMembers& members);
  void note_lock_confirmation(const Step& step, BootTime until);

  const LeaderLock& lock_;
  const ReplicaLease& replica_lease_;
  const SlotKeeper& slots_;

  PerTenure tenure_;
};

}  // namespace pgdba::ha
