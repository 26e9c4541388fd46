// Chooses the member's state, and calls the parts that carry out its duty. The first condition that holds decides.
#include "ha/etcd/outdated_etcd.h"
#include "ha/member/pause.h"
#include "ha/parts.h"
#include "ha/step/keys.h"
#include "ha/step/postgres.h"
#include "ha/waits.h"

namespace pgdba::ha {

namespace {

Situation situation_of_owner(const Parts& parts, const Step& step) {
  const Tenure& tenure = parts.tenure;
  const bool restarts = parts.requests.stopped_for_restart();
  const bool demoted = tenure.demoting() && step.of_remote_primary() && step.present() &&
                       step.pg().control->state == model::ControlState::shut_down;
  const bool exited = tenure.has_led() && step.stopped() && step.local_ready() && !restarts && !demoted;
  if (step.view.freeze_record) return Situation::leaves_freeze;
  if (step.term_is_ours() && step.term_began_by(kOnlyKeys) && !step.is_primary()) return Situation::wrote_keys_only;
  if (parts.health.cannot_serve(step)) return Situation::cannot_serve;
  if (step.in_standby_term()) return Situation::standby_leader;
  if (tenure.has_led() && tenure.stop_is_planned() && (step.stopped() || step.pg().wal_end))
    return Situation::hands_over;
  if (tenure.crashed() || exited) return Situation::crashed;
  if (step.of_remote_primary() && !(step.is_primary() && demotion_awaits_resume(step)))
    return Situation::demotes_cluster;
  // A restart that was requested of a voter must not make it write on its old timeline after it has taken the lock
  // (R1).
  if (tenure.has_led() && step.stopped() && restarts) return Situation::restarts;
  if (step.is_primary()) return Situation::leads;
  if (step.serves_unobserved()) return Situation::refuses_agent;
  if (tenure.has_led() && !step.stopped() && !step.running()) return Situation::starts;
  return Situation::becomes_primary;
}

Situation situation_without_lock(Parts& parts, const Step& step) {
  const bool other_leader = step.keys().leader && step.leader_name() != step.self.name;
  if (other_leader && parts.server.may_write() && !step.rules.w11_stop_at_other_owner) return Situation::superseded;
  if (parts.lock.forget_if_replaced(step) && parts.server.may_write()) return Situation::lost_key;
  if (!step.dcs_ready() && parts.lock.owns_lock()) return Situation::has_just_taken;
  if (parts.forced_recovery.requested() && !step.keys().leader) return Situation::ordered_to_lead;
  if (parts.voter.frozen(step)) return Situation::frozen;
  if (parts.etcd.reset_at() && !other_leader) return Situation::etcd_replaced;
  const bool discards_data = other_leader && parts.requests.reinitialization();
  if (!discards_data && etcd_is_outdated(step, parts.disk))
    return has_newer_data_than_etcd(step, parts.disk) ? Situation::keeps_writes : Situation::etcd_replaced;
  if (parts.standby_election.applies(step, parts.bootstrap.has_claim(step))) return Situation::standby_cluster;
  if (!step.keys().leader) return Situation::no_leader;
  return other_leader ? Situation::follows : Situation::returns;
}

Situation choose_situation(Parts& parts, Step& step) {
  if (!step.pg().bootstrap_failed.empty()) return Situation::bootstrap_failed;
  if (rests_in_pause(parts, step)) return Situation::paused;
  if (parts.requests.shutdown()) {
    const bool unadopted = parts.external.is_unmanaged(step) && !step.under_way<FinishRecovery>();
    return unadopted ? Situation::leaves_newcomer : Situation::shuts_down;
  }
  if (parts.fence.adopts_by_name()) return Situation::readopts_by_name;
  const bool may_serve_reads = parts.lock.owns_lock() && !parts.voter.frozen(step);
  if (parts.read_only.update(step, {parts.failsafe.etcd_is_silent(step), may_serve_reads}))
    return Situation::serves_reads;
  return parts.lock.is_owner(step) ? situation_of_owner(parts, step) : situation_without_lock(parts, step);
}

void rest_in_pause(Parts& parts, Step& step) {
  parts.health.restart_clock();
  parts.cluster_promotion.cancel();  // the archive can grow during the pause (C8)
  // A pause that was lost with etcd cannot be ended. The last leader recreates the keys, including the configuration.
  const bool other_leader = step.keys().leader && step.leader_name() != step.self.name;
  if (parts.etcd.reset_at() && !step.keys().config && !other_leader) return parts.key_restoration.restore(step);
  const bool owner = parts.lock.is_owner(step);
  step.say(owner ? fmt::format("PAUSE: no action. I am ({}), the leader with the lock", step.self.name)
                 : fmt::format("PAUSE: no action. I am ({})", step.self.name));
  if (!step.keys().config && step.no_cluster() && step.running() && parts.disk.record())
    step.report("etcd_lost_in_pause");
  if (step.in_standby_term() && step.is_primary()) return step.report("promoted_in_standby_cluster");
  if (owner && step.is_primary()) {
    parts.tenure.note_leading(step);
    if (!parts.switchover.proceed(step) && (step.sync_active() || !step.keys().config)) parts.primary.lead(step);
  } else if (!step.keys().leader) {
    parts.reacquisition.attempt_in_pause(step);
  }
}

void handle_outdated_etcd(Parts& parts, Step& step) {
  if (parts.disk_recovery.applies(step) && parts.disk_recovery.recover(step)) return;
  await_forced_recovery(step, parts.disk, parts.server);
}

void handle_replaced_etcd(Parts& parts, Step& step) {
  const bool other_leader = step.keys().leader && step.leader_name() != step.self.name;
  if (parts.etcd.reset_at() && !other_leader) return parts.key_restoration.restore(step);
  handle_outdated_etcd(parts, step);
}

void adopt_lock_by_name(Parts& parts, Step& step) {
  parts.acquisition.acquire(step, Txn{{unchanged(model::KeyKind::leader, step.keys().leader)}, {}, {}},
                            {"return", "the leader lock names this member", std::nullopt, current_sync(step)});
}

void serve_reads(Parts& parts, Step& step) {
  const bool sync_is_certain = !parts.sync.uncertain() && step.keys_are_current() && !parts.etcd.reset_at();
  parts.read_only.serve(step, parts.failsafe.etcd_is_silent(step), sync_is_certain, parts.remote);
}

// With voters, the server need not be stopped first: they stop acknowledging its WAL before they elect a successor.
void step_down(Parts& parts, Step& step) {
  if (!step.has_voters() && !step.stopped()) return stop_now(step, "the disk does not accept writes");
  if (!parts.offer.cancel(step, "this member cannot serve as the primary")) return;
  if (parts.health.disk_hangs(step))
    step.say("the disk of this member does not accept writes: releasing the leader lock");
  parts.eligibility.stand_back_until(step.now + std::max<Duration>(3 * step.budgets.ttl, waits::kStandBack));
  parts.lock.release(step, step.state());
}

void lead_standby_cluster(Parts& parts, Step& step) {
  parts.rejoin.stay_in_sync_set();
  parts.slots.warn(step);
  parts.missing_wal.warn(step);
  parts.health.stop_if_hung(step);
  parts.standby_leader.lead(step);
}

void lead(Parts& parts, Step& step) {
  if (parts.failsafe.leads_by_consent(step))
    step.say("continue to run as a leader because failsafe mode is enabled and all members are accessible");
  if (!parts.tenure.has_led()) parts.tenure.note_leading(step);
  ClusterPromotion::warn_of_abandoned_archive(step);
  if (parts.external.attach_guardian(step) || parts.switchover.restart_in_place(step) || parts.switchover.proceed(step))
    return;
  parts.switchover.finish_restart(step);
  parts.subscriptions.maintain(step);
  parts.primary.lead(step);
}

void await_primary(Parts& parts, Step& step) {
  if (step.pg().process == model::PgProcess::stopping) step.say("PostgreSQL is stopping");
  if (parts.tenure.stop_is_planned()) step.say("stopping for a switchover");
  step.observe(10ms);
  parts.health.stop_if_hung(step);
}

// In a synchronous mode, on a member that was not the last leader.
void join_election(Parts& parts, Step& step) {
  // A copy is made only while its member is not listed (W9). So a leader that has listed this one has confirmed the
  // copy, even if it failed before the mark was removed.
  if (step.pg().novote && step.in_sync_set(step.self.name) &&
      (step.pg().fresh_copy || parts.leader_history.caught_up(step)) && step.local_ready()) {
    step.emit(ClearNovote{}, "confirmed by the last leader");
  }
  const bool may_return = step.is_voter() && parts.etcd.awaits_reacquisition(step);
  const std::string why = parts.voter.reason_for_election(step);
  if (!why.empty() && !parts.leader_watch.bound_by_grant(step) && !may_return)
    return parts.voter.begin_freeze(step, why);
  const std::string& last = step.sync().leader;
  step.say(step.sync().standbys.empty() ? fmt::format("no leader: only {} can become the leader", last)
                                        : "no leader: waiting for the voters");
  if (step.pg().novote && !step.pg().fresh_copy)
    step.say_more("; this member does not vote, because its WAL may be incomplete");
  if (may_return) step.say("the leader key disappeared before its lease expired: waiting for {} to reacquire it", last);
  if (const Grantor& grantor = parts.leader_watch.grantor();
      grantor.timeout() > Duration{} && step.now < grantor.granted_until()) {
    step.say("the leader key is missing, but {} still holds the replica lease", last);
  }
  for (const auto& [name, member] : step.keys().members) {
    if (member.value.etcd_reset)
      step.say(
          "no leader: {} detected that etcd was wiped or restored; start the last leader, or run: pgdba cluster "
          "recover",
          name);
  }
  if (step.stopped()) parts.server.start_standby(step, "no leader yet");
}

void find_leader(Parts& parts, Step& step) {
  parts.rejoin.stay_in_sync_set();
  step.observe(100ms);
  if (step.no_cluster()) {
    if (parts.adoption.applies(step)) return parts.adoption.proceed(step);
    if (step.pg().data != model::DataDir::present || parts.bootstrap.has_claim(step) || step.pg().pristine)
      return parts.bootstrap.proceed(step);
    return void(parts.disk_recovery.recover(step));
  }
  if (refuses_restored_backup(step)) return;
  if (!step.present()) return parts.replacement.clone_without_leader(step, parts.etcd.doubted(step));
  if (step.of_another_cluster()) {
    if (!step.pg().pristine) return refuse_foreign_data(step);
    return step.say("another member created the cluster first: waiting for a leader to clone from");
  }
  const std::string obstacle = parts.consent.election_obstacle(step, parts.etcd.leader_seen_at());
  if (!obstacle.empty()) return parts.server.start_standby(step, obstacle);
  if (parts.eligibility.postpones_election(step, parts.etcd.leader_seen_at())) return;
  if (step.termless()) return parts.mixed_election.compete(step);
  if (!step.sync_wanted() || !step.sync_active()) {
    if (step.term_is_ours() && step.stopped()) return parts.former_leader.resume(step);
    if (!restored_older_timeline(step)) parts.async_election.compete(step);
    return;
  }
  if (step.sync().leader == step.self.name) return parts.former_leader.resume(step);
  if ((!step.rules.l3_frozen_voters_always && step.is_voter()) || parts.async_election.replaces_last_leader(step))
    return parts.async_election.compete(step);
  join_election(parts, step);
}

void follow(Parts& parts, Step& step) {
  parts.rejoin.stay_in_sync_set();
  if (step.copying()) {
    parts.replacement.say_progress(step);
  } else if (step.pg().process != model::PgProcess::running || step.under_way<StopPg>()) {
    step.say("preparing to follow {}", step.leader_name());
  }
  parts.slots.warn(step);
  parts.missing_wal.warn(step);
  if (parts.rejoin.acquire_data(step)) return;
  if (step.sync_active() && step.sync_wanted() && !step.termless()) {
    const std::string why = parts.voter.reason_for_election(step);
    if (!why.empty() && !parts.leader_watch.bound_by_grant(step) && step.local_ready() && step.dcs_ready())
      return parts.voter.begin_freeze(step, why);
    parts.leader_watch.watch(step, !parts.wal_source.relay().empty());
  }
  if (parts.requests.reinitialization() && parts.rejoin.reinitialize(step)) return;
  if (const auto& key = step.keys().switchover; key && key->value.to == step.self.name && !step.termless()) {
    using State = model::Switchover::State;
    const bool current =
        key->value.from == step.leader_name() && step.keys().term && key->value.term == step.current_term();
    if (key->value.state == State::stopped && current) return accept_offer(step, parts.eligibility, parts.acquisition);
    if (key->value.state == State::draining) step.observe(20ms);
  }
  if (parts.slots.copy_during_restart(step,
                                      parts.requests.restart_requested() && !parts.requests.stopped_for_restart()))
    return;
  if (parts.requests.stop_standby_for_restart(step) || parts.server.restart_outgrown(step)) return;
  if (LocalServer::restart_for_archive(step)) return;
  parts.follower.replicate(step);
}

void carry_out(Situation situation, Parts& parts, Step& step) {
  switch (situation) {
    case Situation::bootstrap_failed: return parts.bootstrap.abandon(step);
    case Situation::paused: return rest_in_pause(parts, step);
    case Situation::leaves_newcomer: return step.exit(0, "the local server has not been adopted yet and keeps running");
    case Situation::shuts_down:
      return parts.shutdown.proceed(step, parts.failsafe.leads_by_consent(step) || parts.consent.binds(step));
    case Situation::readopts_by_name: return adopt_lock_by_name(parts, step);
    case Situation::serves_reads: return serve_reads(parts, step);
    case Situation::leaves_freeze:
      if (step.local_ready()) step.emit(ClearFreezeRecord{}, "this member is now the leader");
      return;
    case Situation::wrote_keys_only: return parts.lock.release(step, step.state());
    case Situation::cannot_serve: return step_down(parts, step);
    case Situation::standby_leader: return lead_standby_cluster(parts, step);
    case Situation::hands_over: return parts.handover.pass_lock(step);
    case Situation::crashed: return parts.crash.handle(step, parts.member_key.write_failed());
    case Situation::demotes_cluster: return parts.standby_term.demote_cluster(step);
    case Situation::restarts: return parts.promotion.start_again(step);
    case Situation::leads: return lead(parts, step);
    case Situation::starts: return await_primary(parts, step);
    case Situation::becomes_primary: return parts.promotion.become_primary(step);
    case Situation::lost_key: return stop_now(step, "this member no longer owns the leader key");
    case Situation::ordered_to_lead: return parts.forced_recovery.lead(step);
    case Situation::frozen:
      if (const auto* promise = parts.voter.vote(step)) parts.quorum_election.take_over(step, *promise);
      return;
    case Situation::keeps_writes: return handle_outdated_etcd(parts, step);
    case Situation::etcd_replaced: return handle_replaced_etcd(parts, step);
    case Situation::standby_cluster: parts.rejoin.stay_in_sync_set(); return parts.standby_election.compete(step);
    case Situation::no_leader: return find_leader(parts, step);
    case Situation::returns: return parts.former_leader.resume(step);
    case Situation::follows: return follow(parts, step);
    case Situation::waits_for_etcd:
    case Situation::demotes:
    case Situation::reacquires_key:
    case Situation::refuses_agent:
    case Situation::superseded:
    case Situation::has_just_taken: return;
  }
}

void choose_and_carry_out(Parts& parts, Step step) {
  const Situation situation = choose_situation(parts, step);
  step.set_situation(situation);
  step.say(situation);
  carry_out(situation, parts, step);
  const bool leaderless = situation == Situation::frozen || situation == Situation::no_leader;
  if (!leaderless || step.self.tags.may_lead() || !step.present() || step.no_cluster() || step.actions.exiting())
    return;
  // Patroni's text, which operators search for.
  step.say("following a different leader because I am not allowed to promote; " + step.state());
}

}  // namespace

bool rests_in_pause(const Parts& parts, const Step& step) {
  return step.paused() && !parts.disk_recovery.cluster_is_lost(step);
}

// In failsafe mode, the leader and the members exchange directly what they would otherwise publish in etcd. The duty
// gets keys that include it. The fence and the lock see only what etcd has reported.
void perform_duty(Parts& parts, Step& step) {
  if (parts.failsafe.leads_by_consent(step))
    return choose_and_carry_out(parts, step.with_keys(parts.failsafe.completed_keys(step)));
  const auto completed = parts.etcd.reset_at() ? std::nullopt : parts.consent.completed_keys(step);
  choose_and_carry_out(parts, completed ? step.with_keys(*completed) : step);
}

}  // namespace pgdba::ha
