// The order of one step: observe, renew the lock, fence, do what every state needs, and then the duty of the state.
#include "ha/core.h"

#include "ha/etcd/outdated_etcd.h"
#include "ha/hooks/server_report.h"
#include "ha/member/pause.h"
#include "ha/parts.h"
#include "ha/waits.h"

namespace pgdba::ha {

struct Core::Impl : Parts {
  Impl(Self member, const Rules& enabled) : Parts(std::move(member), enabled) {
    background.config = self.bootstrap_config;
    background.budgets = budgets_for(model::adjust(background.config.timings, false).ttl);
  }

  Decision decide(const View& view);
  void receive_requests(Step& step);
  void observe_pause(Step& step);
  void extend_lock(Step& step);
  bool maintain(Step& step);
  void observe_own_server(Step& step);
  void prepare_replies(const Step& step);
  HookOrders order_hooks(Step& step);

  bool started = false;
  Situation situation = Situation::waits_for_etcd;
};

Decision Core::Impl::decide(const View& view) {
  Decision decision;
  decision.situation = situation;
  decision.wake_at = view.now + std::min<Duration>(background.budgets.ttl / 3, waits::kLongestSleep);
  decision.observe_every = background.budgets.observe_every;
  if (actions.exiting()) return decision;
  Step step(self, rules, view, background, actions, decision);

  if (!std::exchange(started, true)) inherit_from_previous_agent(*this, step);
  server.observe(step);
  observe_completions(*this, step);
  requests.observe_start(step);
  member_key.note_crashed_process(step);
  if (step.has_keys()) {
    observe_keys(*this, step);
    disk.update(step, etcd.reset_at() || !lost_local_timeline(step, disk).empty());
    handover.end_archiving_if_needed(step);
    observe_pause(step);
    extend_lock(step);
  }
  lock.renew(step);
  step.waits_until(actions.local_retry_at());

  if (step.has_keys() && !actions.exiting() && shutdown.overdue(step.now)) {
    shutdown.finish_overdue(step);
  } else if (fence.enforce(step)) {
    step.set_situation(Situation::demotes);
  } else if (!step.has_keys()) {
    step.set_situation(Situation::waits_for_etcd);
    step.say("waiting for etcd");
  } else if (maintain(step)) {
    perform_duty(*this, step);
  }

  if (step.has_keys()) prepare_replies(step);
  fence.arm_guardian(step);
  decision.hooks = order_hooks(step);
  step.wake(lock.wake_at(step.budgets));
  if (const auto deadline = failsafe.lock_deadline(); deadline && server.may_write())
    step.wake(*deadline - step.budgets.stop_budget);
  if (decision.wake_at <= step.now) decision.wake_at = step.now + 5ms;
  situation = decision.situation;
  return decision;
}

// What every state needs. Returns false if no duty is to follow.
bool Core::Impl::maintain(Step& step) {
  if (!actions.idle(Lane::dcs)) step.wake(step.now + 50ms);
  step.read_keys_if_uncertain();
  const bool serves = tenure.has_led() && server.may_write() && step.pg().process == model::PgProcess::running &&
                      !tenure.stop_is_planned() && !requests.shutdown();
  if (lock.vanished() && reacquisition.attempt(step, serves, server.may_write())) return false;
  receive_requests(step);
  mixed.mark_term_as_ended(step);
  disk_recovery.publish_report(step);
  member_key.publish(step, {promotion.in_progress(), !missing_wal.gone().empty(),
                            rejoin.leaves_sync_set() || slots.restart().leaves_sync_set(step.now),
                            has_newer_data_than_etcd(step, disk), lost_or_rejected_timeline(step, disk),
                            slots.restart().announced(step.now)});
  if (actions.exiting()) return false;
  if (const auto end = acknowledged_end(step); end && lock.is_owner(step) && !etcd.reset_at())
    disk.note_acknowledged(step, *end);
  if (!step.pg().bootstrap_failed.empty()) return true;
  server.mark_panic(step);
  if (rests_in_pause(*this, step)) {
    lock.move_to_new_ttl(step);
    if (lock.is_owner(step)) replica_lease.publish_timeout(step, server.may_write());
    if (lock.is_owner(step)) failsafe.publish_key(step);
    return true;
  }
  server.end_leftovers(step);
  standby_term.disconnect_superseded_clients(step);
  if (requests.shutdown()) return true;
  mark_ambiguous_timelines(step);
  lock.move_to_new_ttl(step);
  voter.withdraw_stray_promise(step);
  if (!lock.owns_lock()) failover_request.expire(step);
  if (step.leader_name() != self.name || lock.is_owner(step)) fence.stop_adopting_by_name();
  if (lock.is_owner(step) && !step.view.freeze_record) observe_own_server(step);
  if (lock.is_owner(step)) replica_lease.publish_timeout(step, server.may_write());
  return true;
}

void Core::Impl::observe_pause(Step& step) {
  if (requests.shutdown() && step.paused()) return shutdown.exit_in_pause(step);
  background.pause_suspended =
      suspends_pause(step, {requests.restart_requested(), requests.reinitialization().has_value(), lock.is_owner(step),
                            voter.frozen(step), wal_source.relay(), etcd.term_seen_at(step)});
}

void Core::Impl::extend_lock(Step& step) {
  const bool leaving = requests.shutdown() || tenure.stop_is_planned() || health.disk_hangs(step);
  replica_lease.renew(step, {server.may_write(), tenure.crashed(), leaving, sync.uncertain()});
  // Second, because it needs the consent of the voters that the replica lease has just noted (F4).
  failsafe.renew(step, {server.may_write(), health.disk_hangs(step), etcd.reset_at().has_value()});
}

void Core::Impl::receive_requests(Step& step) {
  requests.drop_abandoned_restart(step);
  for (const Request& request : step.view.requests) {
    switch (request.kind) {
      case Request::Kind::shutdown: requests.receive_shutdown(step, request); break;
      case Request::Kind::restart: requests.receive_restart(step, request); break;
      case Request::Kind::recover: forced_recovery.receive(step, request); break;
      case Request::Kind::reinitialize_from_leader:
      case Request::Kind::reinitialize: requests.receive_reinitialization(step, request); break;
    }
  }
  if (demotion_awaits_resume(step)) requests.refuse_restart(step, kDemotionAwaitsResume);
  // A request that was made to a replica does not survive its election.
  const auto& pending = requests.reinitialization();
  if (pending && !pending->on_standby_leader && lock.is_owner(step)) requests.refuse_reinitialization_of_leader(step);
}

void Core::Impl::observe_own_server(Step& step) {
  voter.end_freeze();
  // fsync errors often surface in the shutdown checkpoint. After such a PANIC, the stop no longer counts as planned
  // (H4).
  if (tenure.has_led() && step.stopped() && step.wal_may_be_incomplete()) {
    tenure.set_stop_planned(false);
    requests.forget_stop();
  }
  if (step.running()) health.note_response();
  health.watch(step, checks.runs_pre_promote(step));
}

// Heartbeats and requests for consent are answered between steps.
void Core::Impl::prepare_replies(const Step& step) {
  leader_watch.prepare_grants(step, voter.frozen_in());
  consent.prepare_reply(step, {lock.owns_lock() || server.may_write(), actions.acquires_lock() || voter.frozen(step),
                               requests.shutdown().has_value()});
}

HookOrders Core::Impl::order_hooks(Step& step) {
  const std::optional<BootTime> deadline = failsafe.lock_deadline();
  const bool holds_lock = lock.owns_lock() && step.now < deadline.value_or(BootTime{});
  const auto& stop = requests.shutdown();
  HookOrders orders =
      checks.orders(step, {holds_lock ? deadline : std::nullopt, fence.guardian_armed(), stop.has_value()});
  if (step.has_keys() && step.under_way<StopPg>()) {
    orders.stop_is_urgent = step.site_superseded() || (stop ? stop->force : !voter.reason_for_election(step).empty());
  }
  orders.server = report_server(step, holds_lock, requests.restart_requested() && !stop,
                                step.has_keys() && external.is_unmanaged(step));
  return orders;
}

Core::Core(Self self, Rules rules) : impl_(std::make_unique<Impl>(std::move(self), rules)) {}
Core::~Core() = default;

Decision Core::step(const View& view) {
  return impl_->decide(view);
}

void Core::set_self(Self self) {
  self.name = impl_->self.name;
  self.run_id = impl_->self.run_id;
  impl_->self = std::move(self);
}

bool Core::grant(const model::Heartbeat& heartbeat, BootTime now) {
  return heartbeat.to == impl_->self.name && impl_->leader_watch.grant(heartbeat, now);
}

model::ConsentReply Core::consent(const model::ConsentRequest& request, BootTime now) {
  return impl_->consent.answer(request, impl_->self.name, impl_->rules, impl_->background.budgets.ttl, now);
}

Core::Status Core::status(BootTime now) const {
  const Impl& core = *impl_;
  Status result;
  result.deadline = core.failsafe.lock_deadline();
  result.leader = core.lock.owns_lock() && result.deadline && now < *result.deadline;
  if (result.leader)
    result.supported_until = core.failsafe.supported_until(now, core.background.config.failure_timeout);
  result.situation = core.situation;
  result.cannot_reach_leader = core.leader_watch.link_is_broken(now);
  result.failsafe_active = core.consent.active(now) || (result.leader && core.failsafe.active(now));
  result.failsafe_consent = core.consent.for_next_agent(now);
  result.term = core.background.newest_term;
  result.frozen = core.voter.frozen_in().has_value();
  result.role = core.member_key.role();
  return result;
}

}  // namespace pgdba::ha
