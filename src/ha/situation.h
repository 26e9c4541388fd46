// The states of a member. duties.cpp chooses the state in each step and carries out its duty.
#pragma once

#include <string_view>

namespace pgdba::ha {

enum class Situation {
  // Decided in the step itself, before any of the others.
  waits_for_etcd,  // etcd has not responded since the agent started.
  demotes,         // The agent stops a server that must not accept writes.
  reacquires_key,  // The leader key has expired or was deleted. The primary keeps running.
  // Regardless of the leader lock.
  bootstrap_failed,  // Cluster creation failed, and the agent exits.
  paused,            // Maintenance mode. PostgreSQL and the lock are left unchanged.
  leaves_newcomer,   // The agent is exiting. The existing server is not yet a member and keeps running.
  shuts_down,        // The agent is exiting. It hands over the lock or leaves the sync set.
  readopts_by_name,  // (only without rule L5)
  serves_reads,      // etcd is unreachable, so the primary stopped at its deadline. It now serves reads.
  // This member owns the leader lock.
  leaves_freeze,    // The member was a frozen voter and has acquired the lock.
  wrote_keys_only,  // The member acquired the lock only to rewrite the keys in a new etcd.
  cannot_serve,     // PostgreSQL did not become a primary in time, or the disk hangs.
  standby_leader,   // The member leads a standby cluster, or prepares its promotion.
  hands_over,       // The primary was stopped as planned. The candidate can acquire the lock.
  crashed,          // The primary exited unexpectedly.
  demotes_cluster,  // The configuration names a remote primary, so the primary becomes a standby leader.
  restarts,         // The primary was stopped for a restart.
  leads,            // The local PostgreSQL is the primary.
  refuses_agent,    // The primary accepts clients, but refuses the agent's login or query.
  starts,           // The primary is starting, is stopping for a switchover, or is not responding.
  becomes_primary,  // First start, return as the leader, or promotion.
  // This member does not own the lock, or no view shows that yet.
  superseded,       // another member owns it while we can still write (only without rule W11)
  lost_key,         // The leader key was deleted or rewritten, and no lock confirmation has failed yet.
  has_just_taken,   // The member acquired the lock, but its view of etcd does not show this yet.
  ordered_to_lead,  // The operator chose this member as the leader after etcd lost its data.
  frozen,           // The member is a voter in an election.
  keeps_writes,     // The member may have acknowledged writes that the cluster has continued without.
  etcd_replaced,    // etcd was wiped or restored. The last leader must rewrite the keys.
  standby_cluster,  // The standby cluster has no leader.
  no_leader,        // No member holds the lock.
  returns,          // The lock has this member's name, but from an earlier tenure.
  follows,          // Another member holds the lock.
};

// The identifier above, as logs, metrics and the REST API show it.
std::string_view name_of(Situation situation);
// What the log shows unless the duty says more. {0} is this member, and {1} the leader.
std::string_view sentence_of(Situation situation);

}  // namespace pgdba::ha
