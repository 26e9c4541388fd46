// One switch for each named rule of the safety design, so that the simulator can show that it would notice the rule's
// absence. All are on in the product; only sim/ turns one off, one at a time.
#pragma once

#include <optional>
#include <string_view>
#include <vector>

namespace pgdba::ha {

struct ElectionRules {
  bool w1_compare_promises = true;     // the take-over compares every promise it counts and consumes it
  bool w2_withdraw_by_cas = true;      // a promise that may be in flight is withdrawn by compare-and-swap before streaming
  bool w3_freeze_proof = true;         // a promise waits for the proof that the walreceiver is gone
  bool w4_position_after_freeze = true;   // the position is read after the proof, with local WAL exhausted
  bool w5_quorum_from_key = true;      // promises needed = sync.quorum + 1, read at the compared revision
  bool w6_takeover_writes_sync = true; // every acquisition rewrites sync
  bool w7_ssn_before_promotion = true; // ANY n' (V') is loaded before pg_promote
  bool w8_not_behind_nofailover = true;   // the candidate is not behind a promise of a member that may not lead
  bool w9_no_clone_of_voter = true;    // a voter's data is not replaced; the replacement is no voter until confirmed
  bool w11_stop_at_other_owner = true; // immediate stop at the first sight of another owner
  bool w12_suspect_before_freeze = true;  // q + 1 suspicions, one freeze per term and ttl
  bool w13_etcd_reset = true;          // etcd wiped or restored: withdraw; no take-over before the lease path wrote
  bool w14_deadline_from_keepalive = true;  // an acquisition does not move the deadline
  bool w15_no_backup_as_voter = true;  // without a leader, a backup does not replace the data of a voter or the last leader
};

struct LockRules {
  bool l1_proof_is_a_write = true;     // the proof of the lock goes through consensus
  bool l2_ttl_answered = true;         // the deadline uses the ttl that etcd answered, from the time sent
  bool l3_frozen_voters_always = true; // the lease path needs frozen voters too
  bool l5_readopt_by_lease = true;     // a restarted agent adopts by lease and revision, never by its name alone
  bool l6_standby_cluster = true;      // no member is promoted while the configuration names a remote primary
  bool l7_nobody_between = true;       // a lock that vanished is taken back only while sync and term are unchanged
  bool l8_lease_of_before = true;      // without voters a restarted agent counts the last leader's lease from its own start
  bool l9_last_primary_stopped = true;  // without voters no member takes over while the last primary still responds as one
};

struct WallRules {
  bool g1_all_dead = true;             // hand-over and restart wait until every backend is gone
  bool g2_standby_signal_at_rest = true;
  bool g4_gate = true;                 // no client before the end of WAL is on n members
  bool g8_reads_kept = true;           // no client of a former primary without etcd before n members have the end of its WAL
  bool g9_archive_checked = true;      // a nostream member unblocks clients only if its WAL is in the leader's history
  bool g7_only_unclaimed = true;       // an unwatched server goes on only where no cluster has its record
  bool h3_agent_restarts = true;       // restart_after_crash = off
  bool k1_pre_promote = true;          // no promotion unless pre_promote has succeeded
  bool k2_required_watchdog = true;    // no primary without a required watchdog
};

struct HandOverRules {
  bool h1_handover_covers_end = true;  // hand over only to a member that has flushed the end of the leader's WAL
  bool h2_cancel_before_restart = true;   // an unanswered hand-over is cancelled before a restart
  bool h4_not_behind_voters = true;    // restart in place only if own WAL end >= every voter's flushed position
  bool h6_no_older_copy = true;        // data that is older than the cluster's does not lead
  bool s1_abort_by_cas = true;         // to resume, the switchover key is set to aborted first
};

struct SyncRules {
  bool y1_order = true;                // |sync_standby ∪ S| <= quorum + n at every instant
  bool y2_confirm = true;              // a new SSN is believed only when n members flushed X
  bool y3_probe_checkpointer = true;   // leaving "leader only" is proved by a commit that waits
  bool y4_restart_unconfirmed = true;  // a leader agent that starts or got no answer rewrites sync first
  bool y6_sessions_of_standby = true;  // a standby's sessions outlive its promotion only if their commits will wait
};

struct RejoinRules {
  bool r1_unique_timelines = true;     // positions compare by term; the nonce must match
  bool r2_keep_other_copy = true;      // no rewind or wipe before n other voters flushed the promotion LSN
  bool r3_rewind_past_fork = true;     // any WAL on disk past the fork means rewind
  bool r4_history_files = true;        // a primary has a history file for each timeline before its own
  bool r5_relay_must_deliver = true;   // a member follows the leader if its relay cannot deliver WAL
  bool r6_discard_unused = true;       // the history file of an abandoned timeline is removed
  bool r7_no_gap = true;               // a standby with an incomplete record is restarted before it follows
  bool r8_keep_newer_data = true;      // WAL that an older copy of the leader lacks is kept
  bool r9_keep_acknowledged = true;    // a former primary keeps acknowledged WAL that an election has dropped
};

struct StandbyClusterRules {
  bool c1_demoted_wal = true;        // a member that lacks WAL from before the demotion does not lead
  bool c2_remote_marks = true;       // timelines of two clusters compare by mark
  bool c3_no_older_primary = true;   // no rewind to a remote primary that a later one has replaced
  bool c4_save_own_wal = true;       // a site's own diverged WAL is saved before a rewind
  bool c5_required_position = true;  // a planned promotion needs all WAL of the other site
  bool c6_demoted_reads = true;      // a former primary blocks clients while the remote primary may lack its WAL
  bool c7_voters_have_all_wal = true;  // the sync set of a promotion lists only members that have all WAL
  bool c9_stop_promoted_leader = true;  // a standby leader whose server was promoted outside pgdba stops it
  bool c10_role_kept_in_pause = true;   // a request that suspends a pause does not promote or demote the cluster
};

// For an etcd without a trace of the cluster.
struct RecoveryRules {
  bool d1_data_before_initdb = true;   // no new cluster while a member has data
  bool d2_all_members = true;          // who leads by what the disks hold has heard every member that any record names
  bool d5_keep_lost_timeline = true;   // data on a timeline that a restored etcd lacks is kept
  bool d6_compare_histories = true;    // the operator chooses between conflicting histories
};

struct ReplicaLeaseRules {
  bool q1_honor_grant = true;  // a member does not vote on grounds of silence while its grant lasts
  bool q2_wait_after_start = true;  // a member does not vote on grounds of silence for ttl/2 after its start or a new timeout
  bool q3_no_grant_after_vote = true;  // a frozen voter grants no lease to the term that it voted against
  bool q4_count_from_sending = true;  // a grant counts from when its heartbeat was sent
  bool q5_wait_after_sync_change = true;  // a member does not vote on grounds of silence for one timeout after sync changes
  bool q6_every_possible_sync = true;  // support needs grants for every sync that may be in etcd
  bool q7_no_race_beside_lease = true;  // an expired key starts no asynchronous election while voters may support the primary
};

struct FailsafeRules {
  bool f1_durable_consent = true;      // a consent binds the next agent too
  bool f2_honor_consent = true;        // a missing leader key starts no election while a consent lasts
  bool f3_listed_members_only = true;  // a member that is missing from the failsafe key does not race
  bool f4_every_possible_key = true;   // the leader asks the members of every value that the key may have
  bool f5_every_member = true;         // a majority is not sufficient
  bool f6_only_newest_leader = true;   // a member that leads, votes or knows of a later term gives no consent
};

struct MixedClusterRules {
  bool m1_term_ends = true;        // a term entitles its leader to nothing once Patroni could have led
  bool m2_quorum_of_polls = true;  // a candidate needs quorum + 1 members that are not ahead of it
  bool m3_shutdown_record = true;  // the lock is released only to a Patroni candidate that has all WAL
};

struct BoundaryRules {
  bool t1_every_start = true;        // starts that were never recorded in etcd are listed too
  bool t2_only_ancestors = true;     // a start is listed only if the primary's WAL contains it
  bool t3_boundary_from_wal = true;  // the boundary excludes the IDs assigned since the start
  bool t4_one_postmaster = true;     // each postmaster has a start of its own
};

struct Rules : ElectionRules, LockRules, WallRules, HandOverRules, SyncRules, RejoinRules, StandbyClusterRules, RecoveryRules, ReplicaLeaseRules, FailsafeRules,
               MixedClusterRules, BoundaryRules {};

// Every switch by its name ("w1" … ), for the command line of the simulator and its mutation test.
struct RuleName {
  std::string_view name;
  bool Rules::*flag;
  std::string_view what;
};
const std::vector<RuleName>& rule_names();
std::optional<bool Rules::*> find_rule(std::string_view name);

}  // namespace pgdba::ha
