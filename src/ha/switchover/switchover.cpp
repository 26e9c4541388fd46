#include "ha/switchover/switchover.h"

#include <fmt/format.h>

#include <algorithm>

#include "ha/election/failover_request.h"
#include "ha/lock/failsafe_leader.h"
#include "ha/member/pause.h"
#include "ha/member/requests.h"
#include "ha/primary/primary.h"
#include "ha/primary/tenure.h"
#include "ha/step/keys.h"
#include "ha/step/postgres.h"
#include "ha/switchover/lock_offer.h"
#include "ha/waits.h"

namespace pgdba::ha {

using model::KeyKind;

static bool holds_for_restart(const Step& step) {
  const model::Switchover* record = own_switchover(step, model::Switchover::State::draining);
  return record != nullptr && record->to == step.self.name;
}

static void request_checkpoint(Step& step, bool before_hand_over, const std::string& why) {
  if (!step.under_way<Checkpoint>()) step.emit(Checkpoint{before_hand_over}, why);
}

CandidateChoice::Result Switchover::choose(Step& step, const std::string& wanted) {
  if (requests_.shutdown() && wanted.empty() && tenure_.checkpointed_for_stop()) {
    if (auto unobstructed = choice_.choose(step, wanted, true); !unobstructed.name.empty()) return unobstructed;
  }
  // A manual failover and the shutdown of the agent proceed despite obstacles.
  const bool planned = !requests_.shutdown() && step.keys().failover && !step.keys().failover->value.leader.empty();
  return choice_.choose(step, wanted, planned && tenure_.checkpointed_for_stop());
}

bool Switchover::proceed(Step& step) {
  // before_stop can take long, and the stop cannot be revoked. An earlier observation still shows the server running.
  if (tenure_.stop_is_planned() && (step.under_way<StopPg>() || !step.pg_is_current())) {
    step.say("stopping for a switchover");
    return true;
  }
  if (holds_for_restart(step)) {
    if (requests_.shutdown()) offer_.cancel(step, "the agent is shutting down");
    return requests_.shutdown().has_value();
  }
  if (const auto* record = own_switchover(step, model::Switchover::State::draining)) return drain(step, *record);
  if (step.dcs_ready()) published_at_ = {};  // otherwise the keys may not show the record yet
  if (requests_.shutdown()) return begin_for_shutdown(step);
  if (step.failover_requested()) return request_.is_due(step) && begin_on_request(step);
  tenure_.forget_stop_checkpoint();
  choice_.end_search();
  return false;
}

bool Switchover::begin_on_request(Step& step) {
  const std::string& wanted = step.keys().failover->value.candidate;
  if (demotion_awaits_resume(step)) {
    refuse_failover_request(step, wanted, kDemotionAwaitsResume);
    return false;
  }
  const CandidateChoice::Result candidate =
      step.config().pause && wanted.empty()
          ? CandidateChoice::Result{"", "switchover is possible only to a specific candidate in a paused state"}
          : choose(step, wanted);
  if (candidate.name.empty()) {
    if (!choice_.awaits_catch_up(step)) refuse_failover_request(step, wanted, candidate.refusal);
    return false;
  }
  if (!tenure_.checkpointed_for_stop()) {
    request_checkpoint(step, true, "before the switchover, while clients are still served");
    return false;
  }
  tenure_.forget_stop_checkpoint();
  publish(step, candidate.name, true);
  return true;
}

// The service manager kills an agent that takes too long.
bool Switchover::begin_for_shutdown(Step& step) {
  const BootTime since = requests_.shutdown()->since;
  if (step.now >= since + waits::kHandOverToLeave ||
      (failsafe_.leads_by_consent(step) && step.now >= step.keys().as_of + step.budgets.ttl / 4))
    return false;
  if (!step.dcs_ready() || step.pg().measured_at < since) return true;
  const CandidateChoice::Result candidate = choose(step, "");
  if (candidate.name.empty()) {
    if (!choice_.awaits_catch_up(step)) return false;
    primary_.lead(step);
  } else if (!tenure_.checkpointed_for_stop() && step.now < since + waits::kCheckpointBeforeLeaving) {
    request_checkpoint(step, true, "before handing over, while clients are still served");
    primary_.lead(step);
  } else {
    tenure_.forget_stop_checkpoint();
    publish(step, candidate.name, false);
  }
  return true;
}

void Switchover::publish(Step& step, const std::string& candidate, bool requested) {
  model::Switchover record;
  record.state = model::Switchover::State::draining;
  record.from = step.self.name;
  record.to = candidate;
  record.term = step.newest_term();
  record.reason = fmt::format("switchover: the agent of {} was stopped", step.self.name);
  if (requested) {
    request_.note_attempt(step);
    const std::string& who = step.keys().failover->value.asked_by;
    record.reason =
        fmt::format("switchover from {}, requested by {}", step.self.name, who.empty() ? "an operator" : who);
  }
  grace_ = std::max(step.view.drain_timeout.value_or(step.budgets.switchover_grace), waits::kPoolersHold);
  terminate_clients_ = requested && step.keys().failover->value.terminate_clients;
  if (candidate != step.self.name)
    record.notice_ms = to_ms(waits::kPoolersPrepare);  // no connection outlives a restart
  record.hold_ms = record.notice_ms + to_ms(grace_ + step.budgets.fast_stop + waits::kHoldAfterStop);
  if (terminate_clients_) record.hold_ms += to_ms(waits::kPoolersTerminate);
  poolers_.clear();
  for (const auto& [id, pooler] : step.keys().poolers) poolers_.insert(id);
  published_at_ = step.now;
  choice_.end_search();
  Txn txn = offer_.publication(step, record);
  if (requested) txn.compares.push_back(unchanged(KeyKind::failover, step.keys().failover));
  step.emit(std::move(txn), fmt::format("switchover to {}", candidate), TxnFor::switchover);
}

// After the grace period, a pooler that has not responded at all is ignored. The key of a killed one stays until its
// lease expires.
std::optional<std::string> Switchover::undrained_pooler(const Step& step, bool grace_over) const {
  for (const std::string& id : poolers_) {
    const auto pooler = step.keys().poolers.find(id);
    if (pooler == step.keys().poolers.end()) continue;
    const bool responded = pooler->second.mod > step.keys().switchover->mod;
    if (responded ? pooler->second.value.state != model::PoolerRecord::State::drained : !grace_over) return id;
  }
  return std::nullopt;
}

bool Switchover::drain(Step& step, const model::Switchover& record) {
  step.say("switchover to {}: draining", record.to);
  step.observe(20ms);
  if (!step.dcs_ready()) return true;
  const auto cancel = [&](const std::string& why, bool blocked = false) {
    offer_.cancel(step, why, blocked);
    return true;
  };
  if (published_at_ == BootTime{}) return cancel("the agent that started the switchover has exited");
  if (demotion_awaits_resume(step)) return cancel(kDemotionAwaitsResume);
  const bool shuts_down = requests_.shutdown().has_value();
  const BootTime grace_ends = published_at_ + std::chrono::milliseconds(record.notice_ms) +
                              (shuts_down ? std::min(grace_, step.budgets.switchover_grace) : grace_);
  const bool grace_over = step.now >= grace_ends;
  if (const CandidateChoice::Result candidate = choose(step, record.to); candidate.name.empty()) {
    return (choice_.may_catch_up() && !grace_over) || !offer_.cancel(step, candidate.refusal);
  }
  if (const auto pooler = undrained_pooler(step, grace_over)) {
    // A transaction that a pooler interrupts can be recovered, unlike one that the shutdown terminates.
    const BootTime until = grace_ends + (terminate_clients_ && !shuts_down ? waits::kPoolersTerminate : Duration{});
    if (step.now < until) {
      primary_.release_commits(step);
      step.wake(grace_over ? until : grace_ends);
      return true;
    }
    if (!shuts_down && !terminate_clients_) {
      const std::string& clients = step.keys().poolers.at(*pooler).value.blocked_by;
      return cancel(fmt::format("transactions were still open after the grace period, through pooler {}{}{}", *pooler,
                                clients.empty() ? "" : ": ", clients),
                    true);
    }
  }
  if (!shuts_down && step.now + step.budgets.fast_stop >= published_at_ + std::chrono::milliseconds(record.hold_ms)) {
    return cancel("not enough time left to stop PostgreSQL before poolers stop holding clients");
  }
  if (!step.local_ready()) return true;
  tenure_.set_stop_planned(true);
  offer_.prepare();
  stop_primary(step, step.budgets.fast_stop, fmt::format("switchover to {}", record.to));
  return true;
}

bool Switchover::restart_in_place(Step& step) {
  if (!requests_.restart_requested() || requests_.stopped_for_restart() || !step.pg().loaded) return false;
  // After a switchover, the server restarts as a standby.
  if (own_switchover(step, model::Switchover::State::draining) != nullptr && !holds_for_restart(step)) return false;
  if (!tenure_.checkpointed_for_stop()) {
    request_checkpoint(step, false, "before the restart, while clients are still served");
    return false;
  }
  step.say("restart requested: draining");
  step.observe(20ms);
  if (!step.dcs_ready()) return true;
  const BootTime until = published_at_ + grace_;
  if (!step.keys().poolers.empty() && !holds_for_restart(step)) {
    publish(step, step.self.name, false);
  } else if (holds_for_restart(step) && step.now < until && undrained_pooler(step, false)) {
    primary_.release_commits(step);
    step.wake(until);
  } else if (step.local_ready()) {
    stop_primary(step, waits::kOrderedStop, "restart requested");
  }
  return true;
}

void Switchover::finish_restart(Step& step) {
  if (holds_for_restart(step) && !requests_.restart_requested() && step.dcs_ready() && step.admits_clients())
    offer_.cancel(step, "the restart has finished");
}

}  // namespace pgdba::ha
