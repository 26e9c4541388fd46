// pgdba's own metrics in GET /metrics of the agent and the pooler. The other metrics are those of Patroni and of
// PgBouncer's exporter. The table in docs/metrics.md is generated from this one.
//
// A value goes out with own_metric("pgdba_…"), which does not compile for a name that has no row here.
#pragma once

#include <string>
#include <string_view>

namespace pgdba::wire {

struct Metric {
  std::string_view name;
  std::string_view type;    // gauge or counter
  std::string_view labels;  // beside those of the whole answer (agent: scope and name); empty: none
  std::string_view help;
};

inline constexpr Metric kAgentMetrics[] = {
    {"pgdba_term", "gauge", "", "Newest term that this member has seen"},
    {"pgdba_situation", "gauge", "situation", "Always 1; the label is the current state of the agent"},
    {"pgdba_condition", "gauge", "code, severity",
     "Number of the cluster's current conditions with this code, as this member observes them; absent if none"},
    {"pgdba_support_seconds", "gauge", "", "Remaining replica lease of the leader; absent where it does not apply"},
    {"pgdba_lock_seconds", "gauge", "", "Remaining confirmed validity of the leader lock; 0 on other members"},
    {"pgdba_frozen", "gauge", "", "1 while this member is frozen for an election and acknowledges no WAL"},
    {"pgdba_view_age_seconds", "gauge", "", "Age of the cluster state read from etcd"},
    {"pgdba_writable", "gauge", "", "1 if a primary accepts writes, according to this member's etcd state"},
    {"pgdba_standby_cluster", "gauge", "", "1 if the cluster is configured as a standby cluster"},
    {"pgdba_nostream", "gauge", "", "1 if this replica does not stream because of the nostream tag"},
    {"pgdba_unwritable_seconds_total", "counter", "", "Time without a writable primary since this agent started"},
    {"pgdba_leader_changes_total", "counter", "cause", "Primary changes observed by this agent, by cause"},
    {"pgdba_sync_standbys", "gauge", "", "Standbys allowed to acknowledge commits; absent in asynchronous mode"},
    {"pgdba_no_sync_standby_seconds", "gauge", "",
     "Time without a synchronous standby, or 0 if etcd lists no member that could be one; primary only"},
    {"pgdba_commit_wait_seconds", "gauge", "",
     "Longest current wait of a commit for a standby or for the disk; primary only"},
    {"pgdba_replica_stalled_seconds", "gauge", "replica",
     "Time without flushed WAL while the source is ahead, or 0 if under 10 s; from the replica and its source"},
    {"pgdba_replay_lag_bytes", "gauge", "",
     "WAL of the primary that this replica has not replayed; absent on the primary"},
    {"pgdba_slot_wal_bytes", "gauge", "slot", "WAL retained by the replication slot"},
    {"pgdba_slot_active", "gauge", "slot", "1 if the replication slot is in use"},
    {"pgdba_slot_copy", "gauge", "slot", "1 if the replication slot is this replica's copy of a slot of the leader"},
    {"pgdba_slot_lost", "gauge", "slot", "1 if WAL required by the replication slot has been removed"},
    {"pgdba_site_role", "gauge", "role", "Always 1; primary, standby or superseded; absent without a second site"},
    {"pgdba_site_reachable", "gauge", "", "1 if an agent of the other site responds"},
    {"pgdba_site_streaming", "gauge", "", "1 if the standby site receives WAL from the other site; leader only"},
    {"pgdba_site_lag_bytes", "gauge", "", "WAL that the standby site has not received; leader only, absent if unknown"},
    {"pgdba_archive_failing", "gauge", "", "1 while archive_command of this primary fails"},
    {"pgdba_unarchived_files", "gauge", "", "WAL files of a former primary that this agent has yet to archive"},
    {"pgdba_backup_end_time", "gauge", "", "Unix time at which the latest backup finished; absent if none is known"},
    {"pgdba_backup_wal_time", "gauge", "", "Unix time at which the latest WAL reached the repository; leader only"},
    {"pgdba_backup_gaps", "gauge", "", "Gaps in the archived WAL since the oldest backup; leader only"},
    {"pgdba_backup_damaged", "gauge", "", "1 if the latest backup has pages with invalid checksums; leader only"},
    {"pgdba_backup_stored_bytes", "gauge", "", "Size of backups and WAL in the repository; leader only"},
    {"pgdba_backup_drill_time", "gauge", "", "Unix time at which the last restore test finished; leader only"},
    {"pgdba_backup_drill_ok", "gauge", "", "1 if the last restore test passed; leader only"},
    {"pgdba_disk_free_bytes", "gauge", "place", "Free space on the data, WAL or tablespace disk"},
    {"pgdba_disk_size_bytes", "gauge", "place", "Size of the data, WAL or tablespace disk"},
    {"pgdba_certificate_end_time", "gauge", "", "Unix time at which the REST API certificate expires"},
    {"pgdba_authority_end_time", "gauge", "", "Unix time at which the CA certificate of the REST API expires"},
    {"pgdba_steps_total", "counter", "", "Decisions taken"},
    {"pgdba_actions_total", "counter", "", "Actions issued"},
    {"pgdba_http_requests_total", "counter", "", "REST requests served"},
    {"pgdba_http_evicted_total", "counter", "", "REST connections closed to admit new ones"},
    {"pgdba_log_lines_dropped_total", "counter", "", "Log lines dropped because the disk or terminal was blocked"},
};

// The cluster's are absent where the pooler follows none.
inline constexpr Metric kPoolerMetrics[] = {
    {"pgdba_pooler_version_info", "gauge", "version", "The version of pgdba"},
    {"pgdba_pooler_paused", "gauge", "", "1 after PAUSE"},
    {"pgdba_pooler_recoveries_total", "counter", "database, outcome", "Outcomes of transaction recovery"},
    {"pgdba_pooler_reads_total", "counter", "database, member",
     "Transactions of replica entries and routable reads, by the member that ran them"},
    {"pgdba_pooler_read_waits_total", "counter", "database", "Reads that waited for a WAL position"},
    {"pgdba_pooler_read_wait_seconds_total", "counter", "database", "The time of these waits"},
    {"pgdba_pooler_reads_not_routed_total", "counter", "database, reason",
     "Requests of clients with `pgdba.route_reads` that had to run on the primary"},
    {"pgdba_pooler_cluster_open", "gauge", "", "1 if the primary is known and its servers can be assigned"},
    {"pgdba_pooler_cluster_term", "counter", "", "The term of the newest primary known"},
    {"pgdba_pooler_cluster_held_clients", "gauge", "", "Clients waiting for a connection to the primary"},
    {"pgdba_pooler_cluster_in_flight", "gauge", "", "Connections to the primary that are assigned to clients"},
    {"pgdba_pooler_cluster_last_hold_seconds", "gauge", "",
     "How long clients were held at the last change of the primary"},
    {"pgdba_pooler_cluster_hold_seconds_total", "counter", "", "Time with no assignable connection to a primary"},
    {"pgdba_pooler_cluster_view_age_seconds", "gauge", "", "Time since the last cluster state update"},
    {"pgdba_pooler_cluster_member_leader", "gauge", "member", "1 if the member is the leader"},
    {"pgdba_pooler_cluster_member_lag_bytes", "gauge", "member", "How far the member is behind the primary"},
};

consteval const Metric& own_metric(std::string_view name) {
  for (const Metric& metric : kAgentMetrics) {
    if (metric.name == name) return metric;
  }
  for (const Metric& metric : kPoolerMetrics) {
    if (metric.name == name) return metric;
  }
  throw "no metric has this name";
}

}  // namespace pgdba::wire
