// What an HA core knows from its start on: who it is, and the budgets of its waits.
#pragma once

#include <optional>
#include <string>

#include "base/time.h"
#include "model/cluster.h"
#include "model/local.h"

namespace pgdba::ha {

struct Self {
  std::string name;
  std::string run_id;    // of this agent process; fresh at each start
  std::string conn_url;  // as published in the member key
  std::string api_url;
  std::string proxy_url;
  std::string version;        // Patroni-compatible, numeric
  std::string pgdba_version;
  model::Tags tags;
  model::DynamicConfig bootstrap_config;  // counts until etcd has shown a configuration
  std::optional<model::ClusterRecord> record;  // as an agent before this one has left it on the disk
  Duration failsafe_consent{};    // of a previous agent, which may still be in effect (F1)
  bool generated_config = false;  // pgdba created this cluster, and wrote the configuration file
  bool may_bootstrap = true;      // a bootstrap section is configured
  bool custom_bootstrap = false;      // InitDb restores a backup
  bool has_replica_methods = false;   // Clone may restore a backup instead of copying its source
  bool has_no_leader_method = false;  // Clone works without a source
  Duration bootstrap_delay{};     // so long, while there is no cluster, it is left to others to make one
  std::optional<bool> use_pg_rewind;  // none: as the dynamic configuration says
  bool remove_data_on_rewind_failure = false;
  bool remove_data_on_diverged_timelines = false;
};

// Derived from the lease time in force; docs/design/failover.md, section 2, says what for.
struct Budgets {
  Duration ttl;
  Duration renew_every;   // ttl / 6
  Duration confirm_every;  // the same for the lock holder, or less: it must be able to confirm the lock after a stall of 60 % of ttl
  Duration margin;        // clock drift and the time between etcd's answer and our reading of it
  Duration stop_budget;   // an immediate stop must be done this long before the deadline
  Duration observe_every{};     // between two readings of PostgreSQL while nothing happens
  Duration publish_every{};     // between two writes of a position to etcd
  Duration reconnect_grace{};   // a standby whose stream has ended stays in the sync set for so long
  Duration suspect_gap;   // between the two failed probes of 4.2
  Duration rank_step;     // candidate of rank k waits k times this
  Duration freeze_proof;  // then the postmaster is stopped instead
  Duration switchover_grace;  // for transactions in flight, where no pooler says another time
  Duration fast_stop;     // then an immediate stop
  Duration hung_after;      // a primary that answers no query for so long is taken for dead; above a stall of 60 % of ttl
};
Budgets budgets_for(Duration ttl);

}  // namespace pgdba::ha
