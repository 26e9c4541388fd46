// Every condition that pgdba reports about a cluster, and every refusal and warning before an action.
//
// A released code keeps its meaning. The text can change, so no program reads it. Each {name} in a text is a field.
// docs/troubleshooting.md has an entry for each condition of a cluster, and the web page translates the texts by code.
#pragma once

#include <array>
#include <string_view>

namespace pgdba::model {

enum class Severity {
  note,      // only in JSON, the metric and `pgdba doctor`
  warning,   // shown, but the cluster is healthy
  problem,   // the cluster is degraded
  critical,  // the cluster does not accept writes, or can lose some
  refusal,   // an action was not started
};

struct ConditionType {
  std::string_view code;
  Severity severity;
  std::string_view text;
  std::string_view next = {};  // of a refusal: what to run instead; {flag} selects the cluster
};

// clang-format off
inline constexpr auto kConditionTypes = [] {
  using enum Severity;
  return std::to_array<ConditionType>({
    // The cluster, from the responses of all members.
    {"no_leader", critical, "no leader"},
    {"no_election", problem, "{reason}"},
    {"leader_not_responding", critical, "the leader {member} is not responding"},
    {"leader_not_queried", critical, "the leader {member} cannot be queried from this host"},
    {"leader_not_primary", critical, "the leader {member} is not running as primary yet{details}"},
    {"leader_isolated", critical, "cannot connect to PostgreSQL on the leader {leader} ({address}); check the network and the firewall"},
    {"leader_link_down", problem, "cannot connect to PostgreSQL on the leader {leader} ({address}); check the network and the firewall"},
    {"lock_unconfirmed", problem, "{member} remains the primary {mode}, but etcd does not confirm its lock"},
    {"standby_leader_down", critical, "the standby leader {member} does not accept clients{details}"},
    {"standby_leader_no_wal", problem, "the standby leader {member} receives no WAL from the remote primary"},
    {"primary_without_lock", problem, "{member} runs as primary without the leader lock"},
    {"multiple_primaries", critical, "more than one member reports being primary: {members}"},
    {"member_down", problem, "{member} is {state}{details}"},
    {"not_streaming", problem, "{member} is running but not streaming"},
    {"wrong_timeline", problem, "{member} is on timeline {timeline}, the leader on {leader_timeline}"},
    {"streaming_cycle", problem, "{members} stream from each other and receive no new WAL; run: pgdba cluster resume"},
    {"commits_waiting", critical, "commits on {member} have waited {time} for {awaited}"},
    {"no_sync_standby", problem, "no synchronous standby: {consequence}"},
    {"replica_stalled", problem, "{member} is stalled: it has flushed no WAL for {time} although {source} is ahead; check its disk, and the network and MTU between them"},
    {"unusable_setting", problem, "{member} has an unusable setting: {reason}"},
    {"removed_server_needed", problem, "{server} was removed from the cluster but is running again; on {server}, run: sudo pgdba node reset"},
    {"removed_server_running", warning, "{server} was removed from the cluster but is running again; on {server}, run: sudo pgdba node reset"},
    {"other_site_promoted", problem, "the other site was promoted; to follow it, run: pgdba cluster demote"},
    {"paused", note, "the cluster is paused: automatic failover is disabled"},

    // etcd and the other services.
    {"etcd_member_down", problem, "{service} is {state}"},
    {"etcd_no_quorum", problem, "etcd has no quorum{doubt}"},
    {"etcd_voters_missing", problem, "etcd has only {voters} of {expected} voting members (not voting: {servers})"},
    {"etcd_full", problem, "etcd is full (alarm NOSPACE) and rejects writes: a running primary continues, but failover is not possible, so do not stop it. To free space, {commands}; etcdctl alarm disarm"},
    {"etcd_almost_full", warning, "etcd uses {percent} % of its quota ({etcd_member}); when it is full, no leader can be elected. To free space, {commands}. With --auto-compaction-retention=1h, etcd compacts automatically"},
    {"etcd_outdated", note, "etcd {version} ({etcd_members}) can revoke renewed leases, and the leader lock with them; fixed in 3.4.31, 3.5.13 and later"},
    {"etcd_tls_incomplete", problem, "the conversion of etcd to TLS is incomplete (pgdba up --name {cluster} completes it)"},
    {"etcd_not_checked", problem, "etcd was not checked: {reason}"},
    {"address_changed", problem, "{reason}"},
    {"pooler_down", problem, "the pooler{host} is {state}{hint}"},
    {"other_pooler_down", warning, "the pooler{host} is {state}{hint}"},
    {"poolers_not_checked", warning, "the poolers were not checked, because pooler.local.ini changes their address or port"},
    {"supervisor_down", problem, "the supervisor is not running (pgdba up starts it again)"},

    // Findings of the checks in doctor/ that need no query.
    {"no_sync_standby_listed", problem, "{finding}; see pgdba doctor"},
    {"disk_almost_full", problem, "{finding}; see pgdba doctor"},
    {"disk_low", warning, "{finding}; see pgdba doctor"},
    {"certificate_almost_expired", problem, "{finding}; see pgdba doctor"},
    {"certificate_expiring", warning, "{finding}; see pgdba doctor"},
    {"authority_expiring", warning, "{finding}; see pgdba doctor"},
    {"first_backup_missing", warning, "{finding}; see pgdba doctor"},
    {"backup_old", warning, "{finding}; see pgdba doctor"},
    {"replica_lagging", warning, "{finding}; see pgdba doctor"},
    {"setting_ineffective", warning, "{finding}; see pgdba doctor"},
    {"access_rules_inactive", warning, "{finding}; see pgdba doctor"},
    {"etcd_unprotected", warning, "{finding}; see pgdba doctor"},

    // What a member reports about itself.
    {"disk_full", problem, "the {place} disk is full ({free} of {size} left), so writes can fail; see pgdba doctor"},
    {"writes_kept", critical, "{reason}; to keep them, stop the other members and run: pgdba cluster recover --leader {member}; to discard them, run: pgdba cluster reinit {member}"},
    {"etcd_restored", problem, "etcd was restored from a snapshot that is older than this member's data, or recovered without it; {remedy}"},
    {"etcd_lost_in_pause", problem, "etcd lost its data during a pause; to recover, stop PostgreSQL on every member: pg_ctl stop --no-wait"},
    {"etcd_lost_term", problem, "a member has seen a term that etcd has lost, so replicas cannot join; stop the members that report a restored etcd, then stop and start this agent"},
    {"promoted_in_standby_cluster", problem, "PostgreSQL was promoted outside pgdba and accepts writes in a standby cluster; pgdba cluster resume stops it"},
    {"primary_without_agent", problem, "PostgreSQL on {primary} still runs as a primary without the leader lock; start its agent, or stop that server"},
    {"no_failover_candidate", problem, "{reason}"},
    {"password_outdated", problem, "{reason}"},
    {"login_refused", problem, "{reason}"},
    {"role_repair_failed", problem, "{reason}"},
    {"connection_limit", problem, "{reason}"},
    {"site_superseded", problem, "this site is superseded by the other site: pgdba cluster demote"},
    {"site_change_paused", problem, "the {change} of this site is paused{details}: pgdba cluster resume"},
    {"site_demoting", warning, "this site accepts writes until its demotion has finished"},
    {"no_primary_site", warning, "{reason}"},
    {"site_unreachable", warning, "could not reach the other site: {reason}"},
    {"site_not_streaming", warning, "the other site is not streaming; its status shows the reason"},
    {"remote_primary_not_followed", warning, "{reason}"},
    {"remote_source_is_standby", warning, "no host of standby_cluster is a reachable primary, so WAL comes from a standby"},
    {"role_change_waiting", warning, "{reason}"},
    {"promoted_without_archive", warning, "the cluster was promoted without reaching the end of its archive, so commits may be missing; see the agent's log"},
    {"failsafe_consent_missing", warning, "failsafe mode requires the consent of {peer}: {reason}"},
    {"replica_lease_inactive", warning, "failure_timeout is not in effect: {reason}"},
    {"commits_delayed", warning, "{reason}"},
    {"wal_missing", warning, "{reason}"},
    {"relay_not_followed", warning, "following the leader instead of {relay} (replicatefrom): {reason}"},
    {"archive_not_restored", warning, "{reason}"},
    {"replay_paused", warning, "WAL replay is paused; to resume it, run SELECT pg_wal_replay_resume() on this member"},
    {"slot_lost", warning, "WAL required by replication slot {slot} has been removed: its consumer must start over with a new slot"},
    {"slot_retains_wal", warning, "replication slot {slot} is inactive and retains {size} of WAL; {advice}"},
    {"slot_not_copied", warning, "has no copy of the logical slot {slot} yet; if it is promoted, the consumer loses its pending changes"},
    {"slot_missing", warning, "a configured replication slot is missing: {reason}"},
    {"slot_copy_needs_restart", warning, "cannot copy logical slots without a restart, during which commits would wait; to restart it, run: pgdba cluster restart {member}"},
    {"slot_left_behind", warning, "the logical slot {slot} was lost in a change of leader: resynchronize its consumer, and create the slot with pg_create_logical_replication_slot()"},
    {"direct_consumer", warning, "the consumer of the logical slot {slot} bypasses the pooler, so it can receive changes that a failover discards; connect it through the pooler"},
    {"subscription_down", warning, "the subscription {subscription} in database {database} is enabled but not running; see pgdba logs {member}"},
    {"subscription_asynchronous", warning, "could not set synchronous_commit = on for a subscription, so a failover can lose its rows: {reason}"},
    {"archiving_fails", warning, "archive_command fails for {file}, so no later WAL is archived: see pgdba logs {member}"},
    {"wal_not_archived", warning, "{count} WAL files written while it was the primary are not archived yet: {reason}"},
    {"backup_failed", warning, "{reason}"},
    {"backup_damaged", warning, "{reason}"},
    {"backup_settings", warning, "{reason}"},
    {"setting_rejected", warning, "{reason}"},
    {"settings_not_validated", warning, "{reason}"},
    {"debian_cluster", warning, "{reason}"},
    {"read_only_default", warning, "{setting} is on, so the primary rejects writes by default"},
    {"peer_login_failed", warning, "peer authentication failed, so the agent depends on the superuser's password: correct {file}, then restart the agent"},
    {"password_expiring", warning, "the password of role {role} expires in {time}: {remedy}"},
    {"rotation_unfinished", warning, "a password rotation is unfinished; if it was interrupted: pgdba cluster rotate-passwords --name {cluster}"},
    {"role_repaired", warning, "{reason}"},
    {"watchdog_unusable", warning, "{reason}"},
    {"watchdog_disarms", warning, "{device} does not support magic close, so the kernel disarms it if the agent crashes; set watchdog.device to a device that supports it, such as softdog, and run: pgdba cluster reload"},
    {"promotion_canceled", warning, "a promotion was canceled: {reason}; see pgdba logs {member}"},
    {"upgrade_unfinished", warning, "the statistics and the backup that follow the upgrade are not complete: pgdba cluster upgrade --to {version}"},

    // The checks before an action.
    {"unknown_member", refusal, "the cluster has no member {name}"},
    {"switchover_without_leader", refusal, "there is no leader to switch over from; check the status for missing members, or force a leader", "pgdba cluster recover{flag} --dry-run"},
    {"paused_without_primary", refusal, "no primary is running, and none is elected while the cluster is paused", "pgdba cluster resume{flag}"},
    {"already_leader", refusal, "{member} is already the leader"},
    {"candidate_unfit", refusal, "{action} to {member}: {reason}"},
    {"candidate_not_synchronous", refusal, "{member} is not in the synchronous set, so it may lack acknowledged writes", "a candidate whose SYNC is quorum or sync: pgdba cluster status{flag}"},
    {"no_candidate", refusal, "no member can take over: {reason}"},
    {"would_lose_data", refusal, "failover would lose data: {reason}", "another candidate, or the same command with --allow-data-loss"},
    {"would_lose_slot", refusal, "{member} has no usable copy of the logical slot {slot}, so its consumer would have to start over", "the same command later, or with --allow-slot-loss"},
    {"restart_would_fail", refusal, "no member was restarted: {reason}", "pgdba doctor{flag}"},
    {"restart_in_pause", refusal, "{member} was not restarted: the cluster is paused and has no leader", "pgdba cluster resume{flag}"},
    {"reinitialize_leader", refusal, "{member} is the leader and cannot be reinitialized", "pgdba cluster switchover{flag}, then reinit"},
    {"reinitialize_standby_leader", refusal, "{member} is the standby leader, so it would be cloned from the remote primary", "the same command with --force"},
    {"no_clone_source", refusal, "there is no running leader to clone from"},
    {"unlogged_tables", warning, "a change of the primary empties the unlogged tables: {tables}"},
    {"unlogged_tables_unknown", warning, "unlogged tables will be emptied; could not check whether there are any"},
    {"may_not_rejoin", warning, "{member} may not rejoin as a replica: {reason}"},
    {"candidate_lacks_slot", warning, "{member} has no copy of the logical slot {slot} yet; if it is promoted, the consumer loses its pending changes"},
    {"writes_may_wait", warning, "{member} is {state}: writes may have to wait while another member restarts"},
    {"discards_writes", warning, "{member} runs as a primary without the leader lock: its writes will be lost"},
    {"stops_writes", warning, "{member} runs as a primary without the leader lock: it will not accept writes after the restart, and may lose some if another member becomes the leader"},
    {"restart_may_change_leader", warning, "{member} is stopped, so its restart can change the leader despite the pause"},
    {"resume_stops_standby_leader", warning, "the standby leader {member} was promoted; resuming stops it, and can discard its writes"},
    {"resume_stops_primary", warning, "running as a primary without the leader lock: {members}; resuming stops such a server, and can discard its writes"},
    {"resume_without_leader", warning, "there is no leader; if the last primary still runs without its agent, start that agent"},

    // Only in the header Pgdba-Code of a response whose text is Patroni's, or comes from the decision core.
    {"switchover_in_progress", refusal, "{reason}"},
    {"open_transactions", refusal, "{reason}"},
    {"restart_expired", refusal, "{reason}"},
    {"clone_failed", problem, "{reason}"},
  });
}();
// clang-format on

}  // namespace pgdba::model
