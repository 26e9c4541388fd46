#include "ha/replica/rejoin.h"

#include <fmt/format.h>

#include <algorithm>

#include "ha/etcd/etcd_tracker.h"
#include "ha/lock/leader_lock.h"
#include "ha/member/requests.h"
#include "ha/replica/data_replacement.h"
#include "ha/replica/kept_data.h"
#include "ha/replica/leader_history.h"
#include "ha/replica/missing_wal.h"
#include "ha/standby_cluster/remote_primary.h"
#include "ha/step/postgres.h"
#include "model/tags.h"

namespace pgdba::ha {

using model::DataDir;
using model::PgProcess;
using model::PgState;
using model::Role;

// R2.
static bool leader_is_ready(const Step& step) {
  const model::Member* leader = step.member(step.leader_name());
  if (leader == nullptr) return false;
  if (leader->runs_pgdba()) return leader->ready_term >= step.current_term();
  return leader->role == Role::primary && (!step.sync_active() || step.sync().leader == step.leader_name());
}

void refuse_foreign_data(Step& step) {
  step.exit(1, fmt::format("system ID mismatch, node {} belongs to a different cluster: {} != {}", step.self.name,
                           step.keys().initialize->value, step.pg().control->system_id));
}

bool Rejoin::acquire_data(Step& step) {
  if (step.of_another_cluster()) {
    leave_other_cluster(step);
    return true;
  }
  if (step.present()) return false;
  // The reading may have failed. Only an empty directory, or one that is marked as incomplete, is replaced unasked.
  if (step.unreadable()) {
    if (requests_.reinitialization()) return false;
    step.say(
        "pg_control cannot be read ({}): this data directory is left unchanged; run pgdba cluster reinit {} to "
        "reinitialize it",
        step.pg().unusable_why, step.self.name);
    step.observe(100ms);
  } else if (step.copying()) {  // the mark is that of this job
    replacement_.say_progress(step);
    step.observe(100ms);
  } else if (step.pg().data == DataDir::unusable && !step.pg_is_current()) {  // or of one that has just ended
    step.observe(20ms);
  } else if (step.pg().data == DataDir::unusable) {
    replace(step, step.pg().unusable_why, true);
  } else {
    replacement_.clone_leader(step, "the data directory is empty");
  }
  return true;
}

// Only the result of an initdb that has lost the race is discarded.
void Rejoin::leave_other_cluster(Step& step) {
  if (!step.pg().pristine) return refuse_foreign_data(step);
  const std::string why = "another member created the cluster first, and nothing was ever written here";
  step.say(why);
  if (step.stopped() && step.pg().all_dead) return replacement_.clone_leader(step, why);
  if (step.local_ready() && step.pg().process == PgProcess::running) stop_fast(step, why);
}

bool Rejoin::reinitialize(Step& step) {
  const std::string obstacle = why_keep_data(step, true);
  if (obstacle.empty()) {
    replace(step, "reinitialize requested", true);
    return true;
  }
  leaves_sync_set_ = !step.sync_wanted() || leader_is_ready(step);
  step.say("reinitialize requested: " + obstacle);
  return step.unreadable() ||
         (step.stopped() && !step.dcs_ready());  // a server that was stopped for it is not started in between
}

bool Rejoin::rewind_or_clone(Step& step, const std::string& why, bool rewindable) {
  const bool use_pg_rewind = step.self.use_pg_rewind.value_or(step.config().postgresql.use_pg_rewind);
  const bool rewind = rewindable && use_pg_rewind;
  const bool fails = replacement_.rewind_keeps_failing(step);
  const bool may_clone = use_pg_rewind && step.self.remove_data_on_rewind_failure;
  if ((rewind && !fails) || may_clone || (!rewind && step.self.remove_data_on_diverged_timelines)) {
    replace(step, why, !rewind || fails);
    return true;
  }
  if (rewind) replace(step, why, false);  // a later source may keep more WAL
  step.observe(1s);
  step.say(
      "{}: {}, and {} is off, so this data directory is left unchanged; run pgdba cluster reinit {} to reinitialize it",
      why,
      rewind       ? "pg_rewind failed"
      : rewindable ? "use_pg_rewind is off"
                   : "pg_rewind cannot be used",
      use_pg_rewind ? "remove_data_directory_on_rewind_failure" : "remove_data_directory_on_diverged_timelines",
      lock_.is_owner(step) ? step.self.name + " --force" : step.self.name);
  return rewind && step.now >= replacement_.retry_at(step);
}

// While `sync` has no standbys and the other members wait too, one must go first.
bool Rejoin::goes_first(const Step& step, bool by_clone) const {
  const std::string leader = step.leader_name();
  if (!step.sync_active() || step.sync().leader != leader || !step.sync().standbys.empty()) return false;
  const bool lacks_wal = missing_wal_.gone_in_this_term(step);
  // A strict leader never admits clients alone, so the first member by name is cloned while the others keep their data.
  const bool strict = by_clone && !lacks_wal && step.config().synchronous_mode_strict && !requests_.reinitialization();
  if (!strict && by_clone != lacks_wal) return false;
  return std::ranges::all_of(step.keys().members, [&](const auto& each) {
    const std::string& name = each.first;
    const model::Member& other = each.second.value;
    if (name == step.self.name || name == leader) return true;
    if (strict) return name > step.self.name && other.leaving_sync;
    // A member that lacks WAL can acknowledge nothing. It is cloned first only if all others lack WAL as well.
    if (lacks_wal) return !model::may_be_synchronous(other.tags) || (other.lacks_wal && name > step.self.name);
    return name > step.self.name || !other.leaving_sync || other.lacks_wal;
  });
}

// Empty if the other members allow the data to be destroyed now.
std::string Rejoin::why_keep_data(const Step& step, bool by_clone) const {
  const std::string leader = step.leader_name();
  if (step.member(leader) == nullptr) return fmt::format("waiting for the member key of {}", leader);
  // A restored leader already has the replication role, but its post_bootstrap can still fail.
  if (step.self.custom_bootstrap && !step.present() && step.member(leader)->state == PgState::bootstrap_starting)
    return "waiting for leader to bootstrap";
  // In strict mode, Patroni keeps listing its last standby even if that one cannot stream.
  const bool stays_listed = step.termless() && step.config().synchronous_mode_strict && step.keys().members.size() <= 2;
  if (step.in_sync_set(step.self.name) && !stays_listed && step.rules.w9_no_clone_of_voter &&
      step.rules.r2_keep_other_copy) {
    return "waiting until the leader has dropped this member from the sync set";
  }
  if (!step.dcs_ready() || step.keys().as_of + 2 * step.budgets.ttl < step.now)
    return "waiting for a fresh view of etcd";
  // A member that cannot be synchronous never confirms the promotion LSN.
  const long others = std::ranges::count_if(step.keys().members, [&](const auto& m) {
    const bool temporary_tag = m.second.value.leaving_sync && step.runs_patroni(leader);  // see MemberKey
    return m.first != step.self.name && m.first != leader &&
           (temporary_tag || model::may_be_synchronous(m.second.value.tags));
  });
  if (step.rules.r2_keep_other_copy && step.pg().data == DataDir::present && step.sync_wanted() &&
      others >= step.sync_node_count() && !leader_is_ready(step) && !goes_first(step, by_clone)) {
    return fmt::format("waiting for enough other members to reach the promotion LSN of {}", leader);
  }
  return {};
}

// While the leader's PostgreSQL is down, an older copy of the database can respond at its address.
bool Rejoin::leader_agent_seen_after(const Step& step, BootTime time) const {
  constexpr Duration kMaxAge = 2s;
  const BootTime since = std::max(time, step.now - kMaxAge);
  if (etcd_.beat_seen_at() > since && step.member(step.leader_name())->state == PgState::running) return true;
  const Peer* peer = step.peer(step.leader_name());
  return peer != nullptr && peer->asked_at >= since && peer->is_primary && peer->running;
}

// The leader may own the lock and have lost its disk.
bool Rejoin::leader_responds(Step& step, const std::string& why) {
  const std::string name = step.leader_name();
  const UpstreamHistory* response = response_of_leader(step);
  if (response == nullptr || (response->term != 0 && response->term != step.current_term()) ||
      step.now > response->asked_at + step.budgets.ttl) {
    step.say("{}: waiting for {} to respond as the primary", why, name);
    history_.request(step);
    return false;
  }
  if (step.local_ready() && step.member(name)->runs_pgdba() && !leader_agent_seen_after(step, response->asked_at)) {
    step.say("{}: waiting for the agent of {} to confirm that it runs the primary", why, name);
    step.probe(name, 100ms);
    return false;
  }
  return true;
}

void Rejoin::keep(Step& step, const std::string& why, uint32_t timeline) {
  step.say(why);
  step.observe(100ms);
  if (leader_responds(step, why)) keep_timeline(step, timeline, why);
}

void Rejoin::replace(Step& step, const std::string& why, bool by_clone) {
  // Before PostgreSQL 16, pg_rewind does not reliably work against a standby.
  if (step.led_by_standby() && (lock_.is_owner(step) || !by_clone)) return remote_.copy(step, why, by_clone);
  const std::string name = step.leader_name();
  step.observe(100ms);
  step.wake(step.now + 100ms);
  // A healthy voter that is being reinitialized confirms the leader's start first.
  leaves_sync_set_ = leader_is_ready(step) || !step.streams_from(name) || !step.sync_wanted();
  if (const std::string obstacle = why_keep_data(step, by_clone); !obstacle.empty())
    return step.say("{}: {}", why, obstacle);
  const model::Member& leader = *step.member(name);
  if (!by_clone && leader.checkpoint_after_promote_pending)
    return step.say("{}: waiting for the first checkpoint of {}", why, name);
  if (step.pg().data == DataDir::present && !leader_responds(step, why)) return;
  if (step.under_way<Clone>()) return step.say("cloning from {}", replacement_.source(step));
  if (!step.local_ready()) return step.say("{}: {}", why, by_clone ? "cloning" : "rewinding");
  step.say(why);
  replacement_.replace(step, why, by_clone, name, leader.conn_url);
}

}  // namespace pgdba::ha
