// Everything that one seed draws: the cluster, how fast its parts are, and which faults come when.
//
// Swarm style: each seed switches most fault kinds off and gives the others rates of their own. Faults are drawn ahead, each with dice
// of its own, so that a failing seed can be minimised by leaving faults out.
#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "base/random.h"
#include "events.h"
#include "model/cluster.h"
#include "model/names.h"
#include "pool/connection/settings.h"

namespace pgdba::sim {

struct Fault {
  enum class Kind {
    kill_postmaster,   // SIGKILL; its backends live on until the guardian ends them
    crash_backend,     // one backend dies: the whole server ends (or restarts itself, mutation h3)
    kill_agent,        // comes back after a while
    freeze_agent,
    kill_guardian,     // postgres dies with it
    freeze_guardian,   // without the agent
    freeze_postgres,
    freeze_node,       // all processes; the clock runs
    pause_machine,     // a hypervisor pause: the clock stands still as well
    power_loss,
    kill_everything,   // agent, guardian and postgres of a node at once; the supervisor starts the agent again
    cut_members,       // between two members
    reject_members,    // a firewall that resets: looks like a death (W12)
    isolate_member,    // from all members and clients, etcd reachable or not
    cut_etcd,          // between one member and etcd
    flap,              // a link comes and goes
    etcd_leader_change,
    etcd_quorum_loss,
    etcd_wipe,
    etcd_restore,
    etcd_lies,         // a deposed etcd leader with a stalled disk answers keepalives of a member (L1)
    delete_leader_key,
    revoke_lease,
    slow_watch,        // one member's watch lags by seconds
    block_replay,      // a long query on a standby
    busy_checkpointer, // an immediate checkpoint (Y3)
    panic_fsync,       // postgres dies, the end of its WAL with it (H4)
    lose_cache,        // power loss on a disk that lied
    lose_disk,         // the data directory is empty when the node comes back
    fail_job,          // a clone or rewind under way dies
    disk_refuses,      // file systems turn read-only after an error: nothing is written or started; a primary panics
    change_ttl,
    change_count,      // synchronous_node_count
    pause_cluster,     // maintenance mode, for a while
    switchover,        // an operator's request, through the failover key
    restart_request,
    reinit_request,
    stop_outside,      // pg_ctl stop -m fast behind the agent's back
    start_outside,     // pg_ctl start of a data directory at rest (G2)
    stop_agent,        // SIGTERM: an orderly shutdown, started again later
    crash_after_promotion,  // the next primary dies soon after it was promoted
    swap_faults,       // a standby goes away for a while and another one after it: sync sets change
    kCount,
    scene,  // of the plan's focus (scenes.h); never drawn otherwise
    lose_etcd,         // with every machine down; drawn with dice of its own
    older_copies,      // during a full stop (older_copies.h); drawn separately
    older_majority,
    older_voters,
    etcd_ends_leases,  // these are drawn with dice of their own: all leases end although they were renewed (L7)
    etcd_full,         // the alarm NOSPACE, for a while
    stay_away,         // a member is off for so long that its WAL may be gone; drawn with dice of its own
    outgrow_standbys,  // the primary has greater settings from now on; drawn with dice of its own
    disk_hangs,        // writes neither end nor fail for a while, and whoever writes cannot be killed; drawn with dice of its own
    refuse_agents,     // one server or all refuse their agent's queries for a while, but serve clients (H5); drawn separately
    change_failure_timeout,  // drawn separately, where the plan has one
    block_incoming,    // no member can connect to one member, whose heartbeats still arrive; drawn like the previous one
    failsafe_outage,   // the leader loses etcd for longer than ttl (failsafe.h); drawn separately
    freeze_pooler,     // these are drawn with dice of their own, where there are real poolers
    kill_pooler,
    cut_pooler,        // from etcd, a member or its clients
    lag_pooler,        // its watch lags
  };
  Time at{};
  Kind kind = Kind::kill_postmaster;
  uint64_t dice = 0;
};
std::string_view to_string(Fault::Kind kind);

// What goes wrong all the time, beside the faults.
struct Weather {
  Duration latency_low = 200us;
  Duration latency_high = 2ms;
  double slow_message = 0.0;
  Duration slow_message_max = 500ms;
  double lost_request = 0.0;  // to etcd: never arrives
  double lost_answer = 0.0;   // from etcd: applied, unanswered
  double late_request = 0.0;  // to etcd: arrives after its sender gave up
  Duration late_max = 6s;
  double drift = 0.0;         // of member clocks, relative
  Duration watch_lag = 20ms;  // at most, mostly
  double slow_reload = 0.0;   // a process that takes a reload late
  Duration slow_reload_max = 1s;
  double slow_obey = 0.0;     // the startup process notices a cleared conninfo late (W3)
  Duration slow_obey_max = 2s;
  double slow_kill = 0.0;     // a backend that does not die at once (in a disk wait)
  Duration slow_kill_max = 2s;
  double slow_exhaust = 0.0;  // a restarted standby needs long to come to the end of its WAL
  Duration slow_exhaust_max = 3s;
  double long_statement = 0.0;
  double slow_reply = 0.0;    // an acknowledgement of a standby that stays long in a socket
  Duration slow_reply_max = 800ms;
  // Old WAL is removed every so often (0: never), and a slot that is so many records behind is lost.
  Duration removes_wal{};
  size_t slot_keeps = 1'000'000;
  Duration member_slots_ttl = 1800s;
  double job_failure = 0.0;
  double misread = 0.0;       // a reading of files that says nothing, or what somebody else has written there for a moment
  double early_word = 0.0;    // the end of a local action is heard before a reading that shows it
  Duration disk = 2ms;        // of one fsync, at most mostly
};

struct Traffic {
  int writers = 3;
  int direct_writers = 1;
  int readers = 2;
  Duration think = 60ms;      // between two writes of one client
  // Clients that go through real poolers (pooler_host.h).
  int poolers = 0;
  int pooled_writers = 0;
  int pooled_readers = 0;
  bool logical_consumer = false;
  int current_readers = 0;
  int pool_size = 2;
  size_t pool_statements = 200;
  bool pool_checks = false;   // check query and lifetime often
  Duration pool_wait = 120s;  // query_wait_timeout
  double pooler_backlog = 0;  // a socket that does not take all at once
  pool::RecoveryMode recovery = pool::RecoveryMode::off;  // also enables MessageFaults
};

struct Plan : Weather, Traffic {
  uint64_t seed = 0;
  std::string focus;  // rule whose absence this plan is made to show; empty: none
  int members = 3;
  model::SyncMode mode = model::SyncMode::quorum;
  bool strict = false;
  int node_count = 1;
  Duration ttl = 3s;
  Duration failure_timeout{};
  Duration sole_standby_timeout{};
  bool failsafe = false;
  std::vector<model::Tags> tags;
  bool remote_site = false;  // see remote_site.h
  std::set<int> patroni_members;  // see patroni.h
  bool fresh = false;      // bootstrap from nothing; else data directories exist and everything is stopped
  int failing_bootstraps = 0;  // of a fresh cluster: so many times initdb or post_bootstrap says no
  int backup_on = -1;          // of a fresh cluster: this member has a restored backup
  bool scripts = false;    // pre_promote and before_stop are configured
  bool watchdog = false;   // a watchdog is required
  bool old_minor = false;  // a primary that starts does not wait for synchronous standbys at once (before SYNC_STANDBY_INIT)
  Duration archives_at_stop{};  // a primary that has shut down still has WAL to archive for so long
  Time length = 40s;       // of the safety phase
  Duration patience = 90s; // of the liveness phase

  std::vector<Fault> faults;
};

// Ordinary plans, each with a remote site.
inline constexpr std::string_view kStandbyFocus = "standby";
// The focus of the pooler's own rules (pool/connection/rules.h).
inline constexpr std::string_view kPoolFocus = "pool";
// The same, with a logical consumer.
inline constexpr std::string_view kLogicalFocus = "logical";
// The same, with readers that must see every acknowledged write.
inline constexpr std::string_view kReadsFocus = "reads";
// Poolers with transaction recovery.
inline constexpr std::string_view kRecoveryFocus = "recovery";

// Whether `focus` names a kind of plan instead of a rule.
bool is_general_focus(std::string_view focus);
// `focus`: empty, a general focus, or the name of a rule of ha/rules.h.
Plan draw_plan(uint64_t seed, const std::string& focus, bool poolers = true);
std::string describe(const Plan& plan);

}  // namespace pgdba::sim
