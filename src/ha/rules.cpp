#include "ha/rules.h"

namespace pgdba::ha {

const std::vector<RuleName>& rule_names() {
  static const std::vector<RuleName> names = {
      {"w1", &Rules::w1_compare_promises, "the take-over compares and consumes the promises it counts"},
      {"w2", &Rules::w2_withdraw_by_cas, "a promise in flight is withdrawn by compare-and-swap"},
      {"w3", &Rules::w3_freeze_proof, "the freeze is proved before the promise"},
      {"w4", &Rules::w4_position_after_freeze, "the position is read after the freeze, at the end of local WAL"},
      {"w5", &Rules::w5_quorum_from_key, "promises needed come from the sync key"},
      {"w6", &Rules::w6_takeover_writes_sync, "an acquisition rewrites sync"},
      {"w7", &Rules::w7_ssn_before_promotion, "synchronous_standby_names is loaded before promotion"},
      {"w8", &Rules::w8_not_behind_nofailover, "the candidate is behind no promise it counts"},
      {"w9", &Rules::w9_no_clone_of_voter, "a voter's data directory is not replaced"},
      {"w11", &Rules::w11_stop_at_other_owner, "immediate stop at the first sight of another owner"},
      {"w12", &Rules::w12_suspect_before_freeze, "q + 1 suspicions before a freeze"},
      {"w13", &Rules::w13_etcd_reset, "an etcd that was wiped or restored is noticed"},
      {"w14", &Rules::w14_deadline_from_keepalive, "an acquisition does not move the deadline"},
      {"w15", &Rules::w15_no_backup_as_voter, "without a leader, a backup does not replace the data of a voter or the last leader"},
      {"l1", &Rules::l1_proof_is_a_write, "the proof of the lock is a write"},
      {"l2", &Rules::l2_ttl_answered, "the deadline counts the ttl answered from the time sent"},
      {"l3", &Rules::l3_frozen_voters_always, "the lease path needs frozen voters"},
      {"l5", &Rules::l5_readopt_by_lease, "a restarted agent adopts by lease and revision"},
      {"l6", &Rules::l6_standby_cluster, "no member of a standby cluster is promoted"},
      {"c1", &Rules::c1_demoted_wal, "a member that lacks WAL from before the demotion does not lead"},
      {"c2", &Rules::c2_remote_marks, "timelines of two clusters compare by mark"},
      {"c3", &Rules::c3_no_older_primary, "no rewind to a remote primary that a later one has replaced"},
      {"c4", &Rules::c4_save_own_wal, "a site's own diverged WAL is saved before a rewind"},
      {"c5", &Rules::c5_required_position, "a planned promotion needs all WAL of the other site"},
      {"c6", &Rules::c6_demoted_reads, "a former primary blocks clients while the remote primary may lack its WAL"},
      {"c7", &Rules::c7_voters_have_all_wal, "the sync set of a promotion lists only members that have all WAL"},
      {"l7", &Rules::l7_nobody_between, "a lock that vanished is taken back only if nobody has led in between"},
      {"l8", &Rules::l8_lease_of_before, "a restarted agent counts the last leader's lease from its own start"},
      {"l9", &Rules::l9_last_primary_stopped, "no asynchronous election while the last primary still responds as one"},
      {"g1", &Rules::g1_all_dead, "no hand-over or restart while a backend lives"},
      {"g2", &Rules::g2_standby_signal_at_rest, "a data directory at rest has standby.signal"},
      {"g4", &Rules::g4_gate, "no client before the end of WAL is on n members"},
      {"g8", &Rules::g8_reads_kept, "without etcd nobody reads what the next leader may lack"},
      {"g9", &Rules::g9_archive_checked, "a nostream member unblocks clients only if its WAL is in the leader's history"},
      {"g7", &Rules::g7_only_unclaimed, "an unwatched server goes on only where no cluster has its record"},
      {"k1", &Rules::k1_pre_promote, "no promotion unless pre_promote has succeeded"},
      {"k2", &Rules::k2_required_watchdog, "no primary without a required watchdog"},
      {"h1", &Rules::h1_handover_covers_end, "a hand-over covers the leader's end of WAL"},
      {"h2", &Rules::h2_cancel_before_restart, "a hand-over is cancelled before a restart"},
      {"h3", &Rules::h3_agent_restarts, "only the agent restarts postgres"},
      {"h4", &Rules::h4_not_behind_voters, "no restart in place behind a voter"},
      {"s1", &Rules::s1_abort_by_cas, "a switchover is aborted by compare-and-swap before the old leader resumes"},
      {"y1", &Rules::y1_order, "sync and synchronous_standby_names change in the safe order"},
      {"y2", &Rules::y2_confirm, "a new synchronous_standby_names is confirmed before it is believed"},
      {"y3", &Rules::y3_probe_checkpointer, "leaving leader-only is proved by a commit that waits"},
      {"y4", &Rules::y4_restart_unconfirmed, "a restarted leader agent takes its sync set as unconfirmed"},
      {"y6", &Rules::y6_sessions_of_standby, "a standby's sessions outlive its promotion only if their commits will wait"},
      {"r1", &Rules::r1_unique_timelines, "positions compare by term and nonce"},
      {"r2", &Rules::r2_keep_other_copy, "no rewind or wipe before n others have the promotion LSN"},
      {"d1", &Rules::d1_data_before_initdb, "nobody runs initdb while a member has data"},
      {"d2", &Rules::d2_all_members, "by the disks leads who has heard every member that any record names"},
      {"d5", &Rules::d5_keep_lost_timeline, "data on a timeline that a restored etcd lacks is kept"},
      {"r3", &Rules::r3_rewind_past_fork, "WAL past the fork means rewind"},
      {"r5", &Rules::r5_relay_must_deliver, "a member follows the leader if its relay cannot deliver WAL"},
      {"r4", &Rules::r4_history_files, "a primary has a history file for each timeline before its own"},
      {"r6", &Rules::r6_discard_unused, "the history file of an abandoned timeline is removed"},
      {"q1", &Rules::q1_honor_grant, "a member does not vote on grounds of silence while its grant lasts"},
      {"q2", &Rules::q2_wait_after_start, "a member does not vote on grounds of silence for ttl/2 after its start or a new timeout"},
      {"q3", &Rules::q3_no_grant_after_vote, "a frozen voter grants no lease to the term that it voted against"},
      {"q4", &Rules::q4_count_from_sending, "a grant counts from when its heartbeat was sent"},
      {"q5", &Rules::q5_wait_after_sync_change, "a member does not vote on grounds of silence for one timeout after sync changes"},
      {"q6", &Rules::q6_every_possible_sync, "support needs grants for every sync that may be in etcd"},
      {"q7", &Rules::q7_no_race_beside_lease, "an expired key starts no asynchronous election while voters may support the primary"},
      {"f1", &Rules::f1_durable_consent, "a failsafe consent binds the next agent too"},
      {"f2", &Rules::f2_honor_consent, "a missing leader key starts no election while a consent lasts"},
      {"f3", &Rules::f3_listed_members_only, "a member that is missing from the failsafe key does not race"},
      {"f4", &Rules::f4_every_possible_key, "the leader asks the members of every value that the failsafe key may have"},
      {"f5", &Rules::f5_every_member, "failsafe mode requires the consent of every member"},
      {"f6", &Rules::f6_only_newest_leader, "a member that leads, votes or knows of a later term gives no consent"},
      {"m1", &Rules::m1_term_ends, "a term entitles its leader to nothing once Patroni could have led"},
      {"m2", &Rules::m2_quorum_of_polls, "beside Patroni, a candidate needs quorum + 1 members that are not ahead of it"},
      {"m3", &Rules::m3_shutdown_record, "the lock is released only to a Patroni candidate that has all WAL"},
      {"t1", &Rules::t1_every_start, "starts that were never recorded in etcd are listed too"},
      {"t2", &Rules::t2_only_ancestors, "a start is listed only if the primary's WAL contains it"},
      {"t3", &Rules::t3_boundary_from_wal, "the boundary excludes the IDs assigned since the start"},
      {"t4", &Rules::t4_one_postmaster, "each postmaster has a start of its own"},
  };
  return names;
}

std::optional<bool Rules::*> find_rule(std::string_view name) {
  for (const RuleName& rule : rule_names()) {
    if (rule.name == name) return rule.flag;
  }
  return std::nullopt;
}

}  // namespace pgdba::ha
