// The dynamic configuration: what every member of the cluster reads from the `config` key.
//
// Typed, with Patroni's defaults; unknown keys stay in the raw JSON (wire/ keeps it) and are ignored here.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/lsn.h"
#include "base/time.h"
#include "model/names.h"
#include "model/slots.h"

namespace pgdba::model {

struct Timings {
  Duration ttl = 30s;            // lease of the leader lock
  Duration loop_wait = 10s;      // longest pause between two cycles when nothing happens
  Duration retry_timeout = 10s;  // budget of one logical etcd operation
};

// `standby_cluster`: the source of a cluster whose primary is elsewhere.
struct StandbyCluster {
  std::vector<std::string> conn_urls;  // one for each host; empty: only the archive is read
  std::string primary_slot_name;       // empty: none
  std::string application_name;        // empty: the name of the standby leader
  std::map<std::string, std::string> recovery;  // restore_command, archive_cleanup_command, recovery_min_apply_delay
  std::vector<std::string> create_replica_methods;
  bool operator==(const StandbyCluster&) const = default;
};

// The part of `pgdba_site` on which leadership depends.
struct SiteLink {
  bool linked = false;      // this cluster is one of two sites
  bool superseded = false;  // the other site was promoted later: no clients, no upstream server, no rewind
  Lsn required_lsn;         // a standby leader is promoted only if it has this position
  Lsn saved_lsn;            // the TermRecord::demoted_at up to which diverged WAL has been saved
  bool operator==(const SiteLink&) const = default;
};

struct DynamicConfig {
  Timings timings;
  uint64_t maximum_lag_on_failover = 1048576;  // bytes
  int64_t maximum_lag_on_syncnode = -1;        // bytes; not positive: no limit
  int max_timelines_history = 0;               // 0: all
  Duration primary_start_timeout = 300s;
  Duration primary_stop_timeout = 0s;
  Duration primary_race_backoff = 0s;
  SyncMode synchronous_mode = SyncMode::off;
  bool synchronous_mode_strict = false;
  int synchronous_node_count = 1;
  Duration failure_timeout{};  // of the replica lease; zero: off
  Duration sole_standby_timeout{};  // with two data servers: the silence after which the primary commits alone; zero: ttl
  bool synchronous_subscriptions = true;  // the leader of a cluster that pgdba created sets their synchronous_commit
  bool failsafe_mode = false;
  bool pause = false;
  bool check_timeline = false;
  Duration member_slots_ttl = 1800s;
  // `standby_cluster` names a remote primary: the data is that one's, and nobody here may write to it.
  std::optional<StandbyCluster> standby_cluster;
  SiteLink site;
  DeclaredSlots slots;                   // `slots`, those that apply to this type of cluster
  std::vector<SlotFilter> ignore_slots;

  struct Postgresql {
    bool use_pg_rewind = false;
    bool use_slots = true;
    bool clone_on_missing_wal = true;  // a member whose WAL nobody has any more may replace its data directory
    std::map<std::string, std::string> parameters;  // GUC name to value as PostgreSQL text
    std::vector<std::string> pg_hba;                // lines; empty: not configured
    std::vector<std::string> pg_ident;
    bool operator==(const Postgresql&) const = default;
  } postgresql;

  bool operator==(const DynamicConfig& other) const;
};

// Patroni's rule loop_wait + 2 * retry_timeout <= ttl, applied to values that break it, and the lower bounds:
// ttl 2 s (20 s when a member without pgdba's field is in the cluster), loop_wait 1 s, retry_timeout 3 s — below
// ttl 20 s the two are scaled with ttl (loop_wait = ttl / 3, retry_timeout = ttl / 3), since Patroni's minima no longer fit.
Timings adjust(Timings wanted, bool patroni_members);

}  // namespace pgdba::model
