// Which situation a member is in, what it does then, and what it says unless its duty knows more. The first row that
// holds counts. What is done in every step (absorbing news, the fence, requests, the member key) comes before: see
// Core::Impl::step().
#include <fmt/format.h>

#include <algorithm>
#include <span>

#include "ha/impl.h"

namespace pgdba::ha {

std::span<const Core::Impl::Row> Core::Impl::common_situations() {
  using S = Situation;
  static constexpr Row kAnybody[] = {
      {S::bootstrap_failed, [](Impl& m) { return !m.pg().bootstrap_failed.empty(); }, &Impl::give_up_bootstrap,
       "the bootstrap failed and was abandoned"},
      {S::paused, [](Impl& m) { return m.hands_off(); }, &Impl::rest_in_pause, "PAUSE: no action."},
      {S::leaves_newcomer, [](Impl& m) { return m.orders.shutdown && m.not_ours() && !m.under_way<FinishRecovery>(); },
       &Impl::leave_newcomer, "the agent is shutting down; PostgreSQL keeps running"},
      {S::shuts_down, [](Impl& m) { return m.orders.shutdown.has_value(); }, &Impl::shut_down, "shutting down"},
      {S::readopts_by_name, [](Impl& m) { return m.writability.by_name; }, &Impl::take_by_name,
       "the leader lock names this member"},
      {S::serves_reads, [](Impl& m) { return m.reads_only(); }, &Impl::serve_reads,
       "etcd is unreachable: serving reads only"},
  };
  return kAnybody;
}

std::span<const Core::Impl::Row> Core::Impl::owner_situations() {
  using S = Situation;
  static constexpr Row kOwner[] = {
      {S::leaves_freeze, [](Impl& m) { return m.v->freeze_record.has_value(); }, &Impl::leave_freeze,
       "took the leader lock"},
      {S::wrote_keys_only, [](Impl& m) { return m.holds_lock_for_keys(); }, &Impl::leave_lock,
       "the etcd keys are restored, but local WAL may be incomplete: releasing the leader lock"},
      {S::cannot_serve, [](Impl& m) { return m.cannot_serve(); }, &Impl::step_down,
       "this member cannot serve as the primary: releasing the leader lock"},
      {S::standby_leader, [](Impl& m) { return m.in_standby_term(); }, &Impl::lead_standby_cluster,
       "no action. I am ({0}), the standby leader with the lock"},
      {S::hands_over, [](Impl& m) { return m.tenure.led && m.tenure.planned_stop && (m.stopped() || m.pg().wal_end); },
       &Impl::pass_lock, "stopped for a switchover"},
      {S::crashed,
       [](Impl& m) {
         const bool demoted = m.tenure.demoting && m.of_remote_primary() && m.present() &&
                              m.pg().control->state == model::ControlState::shut_down;
         return m.tenure.crashed || (m.tenure.led && m.stopped() && m.local_ready() && !m.restarting() && !demoted);
       },
       &Impl::handle_crash, "PostgreSQL exited unexpectedly"},
      {S::demotes_cluster, [](Impl& m) { return m.of_remote_primary(); }, &Impl::demote_cluster,
       "demoting to a standby cluster"},
      {S::restarts, [](Impl& m) { return m.tenure.led && m.stopped() && m.restarting(); }, &Impl::restart_as_asked,
       "starting as a primary"},
      {S::leads, [](Impl& m) { return m.running() && !m.pg().answers->in_recovery; }, &Impl::serve,
       "no action. I am ({0}), the leader with the lock"},
      {S::refuses_agent, [](Impl& m) { return m.serves_unobserved(); }, &Impl::nothing,
       "PostgreSQL refuses the agent; it remains the primary"},
      {S::starts, [](Impl& m) { return m.tenure.led && !m.stopped() && !m.running(); }, &Impl::watch_start,
       "starting as a primary"},
      {S::becomes_primary, [](Impl&) { return true; }, &Impl::become_primary, "becoming the primary"},
  };
  return kOwner;
}

std::span<const Core::Impl::Row> Core::Impl::other_situations() {
  using S = Situation;
  static constexpr Row kOthers[] = {
      {S::superseded,
       [](Impl& m) {
         return m.c().leader && m.leader_name() != m.self.name && m.writability.may_write &&
                !m.rules.w11_stop_at_other_owner;
       },
       &Impl::nothing, "another member owns the leader lock"},
      {S::lost_key, [](Impl& m) { return m.lost_key(); }, &Impl::stop_without_key,
       "the leader key was deleted or overwritten"},
      {S::has_just_taken, [](Impl& m) { return !m.dcs_ready() && m.lease.owns_lock(); }, &Impl::nothing,
       "took the leader lock"},
      {S::ordered_to_lead, [](Impl& m) { return m.orders.recovery.request && !m.c().leader; }, &Impl::lead_by_order,
       "forced to become the leader with the local data"},
      {S::frozen, [](Impl& m) { return m.v->freeze_record || m.freeze; }, &Impl::frozen,
       "election in progress: this member does not acknowledge writes"},
      {S::etcd_replaced, [](Impl& m) { return m.etcd.reset_at && (!m.c().leader || m.leader_name() == m.self.name); },
       &Impl::restore_cluster,
       "etcd was wiped or restored: waiting for the last leader to recreate the cluster's keys"},
      {S::standby_cluster, [](Impl& m) { return m.competes_as_standby_leader(); }, &Impl::compete_as_standby_leader,
       "the standby cluster has no leader"},
      {S::no_leader, [](Impl& m) { return !m.c().leader; }, &Impl::no_leader, "no leader"},
      {S::returns, [](Impl& m) { return m.leader_name() == m.self.name; }, &Impl::try_return,
       "this member last held the leader lock: trying to reacquire it"},
      {S::follows, [](Impl&) { return true; }, &Impl::follow,
       "no action. I am ({0}), a secondary, and following a leader ({1})"},
  };
  return kOthers;
}

std::string_view name_of(Situation situation) {
  switch (situation) {
    case Situation::waits_for_etcd: return "waits_for_etcd";
    case Situation::demotes: return "demotes";
    case Situation::reacquires_key: return "reacquires_key";
    case Situation::bootstrap_failed: return "bootstrap_failed";
    case Situation::paused: return "paused";
    case Situation::leaves_newcomer: return "leaves_newcomer";
    case Situation::shuts_down: return "shuts_down";
    case Situation::readopts_by_name: return "readopts_by_name";
    case Situation::standby_cluster: return "standby_cluster";
    case Situation::standby_leader: return "standby_leader";
    case Situation::demotes_cluster: return "demotes_cluster";
    case Situation::serves_reads: return "serves_reads";
    case Situation::leaves_freeze: return "leaves_freeze";
    case Situation::wrote_keys_only: return "wrote_keys_only";
    case Situation::cannot_serve: return "cannot_serve";
    case Situation::hands_over: return "hands_over";
    case Situation::crashed: return "crashed";
    case Situation::restarts: return "restarts";
    case Situation::leads: return "leads";
    case Situation::refuses_agent: return "refuses_agent";
    case Situation::starts: return "starts";
    case Situation::becomes_primary: return "becomes_primary";
    case Situation::superseded: return "superseded";
    case Situation::lost_key: return "lost_key";
    case Situation::has_just_taken: return "has_just_taken";
    case Situation::ordered_to_lead: return "ordered_to_lead";
    case Situation::frozen: return "frozen";
    case Situation::etcd_replaced: return "etcd_replaced";
    case Situation::no_leader: return "no_leader";
    case Situation::returns: return "returns";
    case Situation::follows: return "follows";
  }
  return {};
}

const Core::Impl::Row& Core::Impl::find_situation() {
  const auto holds = [this](const Row& row) { return row.holds(*this); };
  const std::span<const Row> anybody = common_situations();
  if (const auto row = std::ranges::find_if(anybody, holds); row != anybody.end()) return *row;
  return *std::ranges::find_if(owner() ? owner_situations() : other_situations(),
                               holds);  // the last one always holds
}

// In failsafe mode, the duty also sees what the leader would otherwise publish in etcd.
void Core::Impl::act_on_situation() {
  const View* observed = v;
  const std::optional<model::ClusterView> cluster = cluster_in_failsafe_mode();
  std::unique_ptr<View> completed;
  if (cluster) {
    completed = std::make_unique<View>(*observed);
    completed->cluster = &*cluster;
    v = completed.get();
  }
  const Row& row = find_situation();
  d.situation = row.situation;
  say(row);
  if (row.situation == Situation::leads && leads_by_consent()) {
    d.state = "continue to run as a leader because failsafe mode is enabled and all members are accessible";
  }
  (this->*row.duty)();
  say_not_allowed_to_lead(row.situation);
  v = observed;
}

void Core::Impl::say(const Row& row) {
  d.state = fmt::format(fmt::runtime(row.says), self.name, leader_name());
}

void Core::Impl::say(Situation situation) {
  for (const std::span<const Row> table : {common_situations(), owner_situations(), other_situations()}) {
    if (const auto row = std::ranges::find(table, situation, &Row::situation); row != table.end()) say(*row);
  }
}

// Patroni says it in these words while nobody leads, and people look for them. What this member waits for follows.
void Core::Impl::say_not_allowed_to_lead(Situation situation) {
  const bool between_leaders = situation == Situation::frozen || situation == Situation::no_leader;
  if (!between_leaders || self.tags.may_lead() || !present() || no_cluster() || exiting) return;
  d.state = "following a different leader because I am not allowed to promote; " + d.state;
}

}  // namespace pgdba::ha
