// All metrics that are pgdba's own, as GET /metrics of agent and pooler has them. Those with other names are Patroni's
// and PgBouncer's exporter's. docs/monitoring.md has the table that is made from this one.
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
    {"pgdba_lock_seconds", "gauge", "", "For how long the leader lock is still proved to be ours; 0 on others"},
    {"pgdba_frozen", "gauge", "", "1 while this member has promised to acknowledge nobody"},
    {"pgdba_view_age_seconds", "gauge", "", "Age of the view of etcd"},
    {"pgdba_writable", "gauge", "", "1 if a primary takes writes, as this member knows from etcd"},
    {"pgdba_unwritable_seconds_total", "counter", "",
     "Time without a primary that takes writes, since this agent started"},
    {"pgdba_leader_changes_total", "counter", "cause", "Changes of the primary that this agent has seen, by cause"},
    {"pgdba_sync_standbys", "gauge", "", "Standbys that may confirm a write; absent in asynchronous mode"},
    {"pgdba_replay_lag_bytes", "gauge", "",
     "WAL of the primary that this replica has not replayed; absent on the primary"},
    {"pgdba_slot_wal_bytes", "gauge", "slot", "WAL that a replication slot keeps from being removed"},
    {"pgdba_slot_active", "gauge", "slot", "1 if somebody reads from the replication slot"},
    {"pgdba_slot_lost", "gauge", "slot", "1 if WAL that the replication slot needs is gone"},
    {"pgdba_archive_failing", "gauge", "", "1 while archive_command of this primary fails"},
    {"pgdba_unarchived_files", "gauge", "", "WAL files of a former primary that this agent has still to archive"},
    {"pgdba_backup_end_time", "gauge", "",
     "Epoch seconds at which the newest backup was made; absent if none is known"},
    {"pgdba_backup_wal_time", "gauge", "",
     "Epoch seconds at which the newest WAL reached the repository; of the leader"},
    {"pgdba_backup_gaps", "gauge", "", "Gaps in the archived WAL behind the oldest backup; of the leader"},
    {"pgdba_backup_damaged", "gauge", "", "1 if the newest backup has pages with invalid checksums; of the leader"},
    {"pgdba_backup_stored_bytes", "gauge", "", "Size of backups and WAL in the repository; of the leader"},
    {"pgdba_backup_drill_time", "gauge", "", "Epoch seconds at which the last drill ended; of the leader"},
    {"pgdba_backup_drill_ok", "gauge", "", "1 if the last drill has passed; of the leader"},
    {"pgdba_disk_free_bytes", "gauge", "place", "Free space of the disk with the data, the WAL or a tablespace"},
    {"pgdba_disk_size_bytes", "gauge", "place", "Size of that disk"},
    {"pgdba_certificate_end_time", "gauge", "", "Epoch seconds at which the certificate of this REST API ends"},
    {"pgdba_authority_end_time", "gauge", "", "Epoch seconds at which the certificate authority of this REST API ends"},
    {"pgdba_steps_total", "counter", "", "Decisions taken"},
    {"pgdba_actions_total", "counter", "", "Actions given out"},
    {"pgdba_http_requests_total", "counter", "", "REST requests answered"},
    {"pgdba_http_evicted_total", "counter", "", "REST connections closed to make room"},
    {"pgdba_log_lines_dropped_total", "counter", "", "Log lines that a stuck disk or terminal cost"},
};

// The cluster's are absent where the pooler follows none.
inline constexpr Metric kPoolerMetrics[] = {
    {"pgdba_pooler_version_info", "gauge", "version", "The version of pgdba"},
    {"pgdba_pooler_paused", "gauge", "", "1 after PAUSE"},
    {"pgdba_pooler_cluster_open", "gauge", "", "1 if the primary is known and its servers can be assigned"},
    {"pgdba_pooler_cluster_term", "counter", "", "The term of the newest primary known"},
    {"pgdba_pooler_cluster_held_clients", "gauge", "", "Clients that wait for a server of the primary"},
    {"pgdba_pooler_cluster_in_flight", "gauge", "", "Servers of the primary that are assigned to clients"},
    {"pgdba_pooler_cluster_last_hold_seconds", "gauge", "",
     "How long clients were held at the last change of the primary"},
    {"pgdba_pooler_cluster_hold_seconds_total", "counter", "",
     "Time in which no server of a primary could be assigned"},
    {"pgdba_pooler_cluster_view_age_seconds", "gauge", "", "Since the cluster was last heard of"},
    {"pgdba_pooler_cluster_member_leader", "gauge", "member", "1 for the member that leads"},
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
