// What a member can be doing, by the names that situation.cpp explains: one row for each, with when it holds, what is done then
// and the sentence that the log shows.
#pragma once

namespace pgdba::ha {

enum class Situation {
  // Whoever owns the leader lock.
  bootstrap_failed,  // a new cluster could not be made: nothing of it stays
  paused,            // maintenance mode: PostgreSQL and the lock stay as they are
  leaves_newcomer,   // this agent ends beside a server that is no member yet, and goes on
  shuts_down,        // this agent ends: it hands over, or leaves the sync set
  readopts_by_name,  // (only without rule L5)
  standby_cluster,   // the configuration names a remote primary: nobody here becomes one
  serves_reads,      // our primary stopped at the end of its lease, and etcd does not answer: clients may read
  // The leader lock is ours.
  leaves_freeze,    // it was a frozen voter until now
  wrote_keys_only,  // the lock was taken to write the keys of a new etcd, not to lead
  cannot_serve,     // nothing here has become a primary for too long, or its disk hangs
  hands_over,       // our primary was stopped on purpose; the candidate may take the lock
  crashed,          // our primary ended, and nobody had told it to
  restarts,         // our primary was stopped to be started again
  leads,            // our PostgreSQL is the primary
  starts,           // the primary of before comes up, goes down for a switchover, or answers nothing
  becomes_primary,  // first start, return or promotion
  // The lock is not ours, or no view shows it yet.
  superseded,       // another member owns it while we can still write (only without rule W11)
  lost_key,         // the key is gone or was rewritten, and no proof has failed yet
  has_just_taken,   // our transaction was answered, and the view is older
  ordered_to_lead,  // a person has chosen this member after etcd lost its data
  frozen,           // a voter between two leaders
  etcd_replaced,    // etcd was wiped or restored: the last leader writes the keys again
  no_leader,        // nobody owns the lock
  returns,          // the lock bears our name, of a life before
  follows,          // another member owns the lock
};

}  // namespace pgdba::ha
