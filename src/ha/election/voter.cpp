#include "ha/election/voter.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "ha/election/eligibility.h"
#include "ha/election/leader_watch.h"
#include "ha/etcd/etcd_tracker.h"
#include "ha/member/local_server.h"
#include "ha/step/keys.h"
#include "ha/step/postgres.h"
#include "ha/step/timelines.h"

namespace pgdba::ha {

using model::Key;
using model::KeyKind;
using model::PgConfig;
using model::Promise;

const model::Keyed<Promise>* active_promise(const Step& step, const std::string& name) {
  const auto found = step.keys().promises.find(name);
  return found != step.keys().promises.end() && found->second.value.state == Promise::State::active ? &found->second
                                                                                                    : nullptr;
}

static Compare own_promise_unchanged(const Step& step) {
  const auto mine = step.keys().promises.find(step.self.name);
  return at_revision(KeyKind::promise, mine == step.keys().promises.end() ? 0 : mine->second.mod, step.self.name);
}

void Voter::completed(const Step& step, const Finished& finished) {
  if (finished.action.purpose == TxnFor::withdraw && finished.succeeded()) withdrawn_revision_ = finished.done.revision;
  if (finished.action.purpose != TxnFor::promise || !freeze_) return;
  if (finished.succeeded()) freeze_->promised_at = step.now;  // it may be consumed before a view shows it active
  if (finished.unanswered()) freeze_->unanswered = true;
  if (finished.not_applied() && !finished.dropped()) freeze_->promise_sent = false;
}

std::string Voter::reason_for_election(const Step& step) const {
  if (!step.has_voters() || step.paused() || !step.is_voter() || etcd_.doubted(step) || step.termless()) return {};
  if (!step.keys().leader) return "no member owns the leader lock";
  const std::string leader = step.leader_name();
  if (step.sync().leader != leader || leader == step.self.name || step.keys().intents.contains(leader) ||
      etcd_.switchover_open(step))
    return {};
  const auto futile = futile_.find(step.current_term());
  if (step.rules.w12_suspect_before_freeze && futile != futile_.end() && step.now < futile->second + step.budgets.ttl)
    return {};
  return leader_is_suspected(step) ? fmt::format("a quorum of replicas cannot reach {}", leader) : "";
}

void Voter::begin_freeze(Step& step, const std::string& why) {
  if (!step.local_ready() || etcd_.mark_streamed_timeline(step)) return;
  withdrawn_revision_ = 0;
  freeze_ = Freeze{};
  freeze_->term = step.current_term();
  freeze_->leader = step.keys().leader ? step.leader_name() : step.keys().sync ? step.sync().leader : "";
  freeze_->nonce = fmt::format("{}-{}", step.self.run_id, step.next_nonce());
  if (const auto term = step.running() ? term_of(step, step.answers().timeline) : std::nullopt) {
    freeze_->early = model::Position{*term, step.answers().timeline, step.answers().flush_lsn};
  }
  step.emit(WriteFreezeRecord{{freeze_->term, freeze_->leader, step.keys().cluster_id, freeze_->nonce}}, why);
  step.observe(10ms);
}

const model::Keyed<Promise>* Voter::vote(Step& step) {
  if (freeze_ && !freeze_->waiting_for.empty()) step.say(freeze_->waiting_for);
  step.observe(20ms);
  if (!step.dcs_ready() || step.under_way<ClearFreezeRecord>()) return nullptr;
  const model::Keyed<Promise>* mine = active_promise(step, step.self.name);
  if (mine == nullptr) {
    proceed_without_promise(step);
  } else if (etcd_.doubted(step) && step.rules.w13_etcd_reset) {
    withdraw(step, "etcd was wiped or restored");
  } else if (keep_promise(step, *mine)) {
    if (step.self.tags.may_lead()) return mine;
    wait_as_nofailover(step);
  }
  return nullptr;
}

void Voter::proceed_without_promise(Step& step) {
  if (const auto mine = step.keys().promises.find(step.self.name); mine != step.keys().promises.end()) {
    if (freeze_ && freeze_->promised_at != BootTime{}) {
      return unfreeze(step, mine->second.value.state == Promise::State::consumed ? "the election has finished"
                                                                                 : "the LSN report was withdrawn");
    }
    if (withdrawn_revision_ != 0 && mine->second.mod == withdrawn_revision_)
      return unfreeze(step, "the LSN report was withdrawn");
  }
  if (freeze_ && !freeze_->unanswered) return make_promise(step);
  // An unanswered promise, or one of a previous agent, can still be applied. A write over the revision that it compares
  // settles that (W2).
  if (!step.rules.w2_withdraw_by_cas) return unfreeze(step, "no LSN report was recorded");
  withdraw(step, freeze_ ? "etcd did not acknowledge the LSN report"
                         : "this member joined the election before the agent started");
}

PgConfig Voter::frozen_config(const Step& step) const {
  PgConfig want = standby_config(step, PgConfig::Upstream::frozen);
  want.freeze_nonce = freeze_->nonce;
  return want;
}

// Stops streaming. Returns the position once it can no longer change.
std::optional<model::Position> Voter::final_position(Step& step) {
  if (!configure(step, frozen_config(step), "an election is in progress"))
    return step.rules.w3_freeze_proof ? std::nullopt : freeze_->early;
  if (step.stopped()) {
    if (!step.pg().all_dead) return std::nullopt;
    const auto position = own_position(step);
    if (!step.pg().wal_end && step.local_ready()) server_.measure_wal(step, "position of a stopped voter");
    if (step.pg().wal_end && !position)
      step.say("cannot report an LSN for the election: the local timeline does not match the record in etcd");
    return position;
  }
  if (freeze_->configured_at == BootTime{}) freeze_->configured_at = step.now;
  // If this takes too long, the server is stopped: it then acknowledges nothing either.
  const BootTime limit = freeze_->configured_at + step.budgets.freeze_proof;
  const bool overdue = step.now >= limit && step.local_ready();
  if (step.rules.w3_freeze_proof && !(step.running() && step.answers().frozen_nonce == freeze_->nonce)) {
    if (overdue) stop_now(step, "the freeze could not be verified in time");
    step.wake(limit);
    step.observe(10ms);
    return std::nullopt;
  }
  const auto position = step.rules.w4_position_after_freeze ? own_position(step) : freeze_->early;
  if (!position && overdue) stop_now(step, "could not determine the WAL position while PostgreSQL is running");
  return position;
}

void Voter::make_promise(Step& step) {
  if (!step.view.freeze_record) {
    if (step.actions.idle(Lane::local)) freeze_.reset();  // it could not be written
    return;
  }
  if (!freeze_->promise_sent) {
    if (reason_for_election(step).empty()) return unfreeze(step, "an election is no longer needed");
    if (etcd_.mark_streamed_timeline(step)) return;  // it can arrive just before the freeze
  }
  const std::optional<model::Position> position = final_position(step);
  if (!position || std::exchange(freeze_->promise_sent, true)) return;
  const bool may_lead = step.self.tags.may_lead() && !eligibility_.promotion_barred(step);
  Promise promise{Promise::State::active, freeze_->term, freeze_->leader, *position, may_lead, step.self.run_id};
  // A running server has reached the end of its WAL (W3). One that did not in time was stopped.
  if (step.stopped()) promise.backlog = std::max<uint64_t>(1, lag_bytes(position->lsn, step.pg().control->checkpoint));
  step.emit(Txn{{own_promise_unchanged(step), unchanged(KeyKind::leader, step.keys().leader)},
                {Write{Key{KeyKind::promise, step.self.name}, promise, 0}},
                {}},
            fmt::format("streaming stopped at {} on timeline {}", format_lsn(position->lsn), position->timeline),
            TxnFor::promise);
}

// Why an active promise should be withdrawn; empty if it stands.
std::string Voter::why_withdraw(Step& step, const model::Keyed<Promise>& mine) const {
  if (step.keys().term && step.current_term() > mine.value.term)
    return fmt::format("term {} already has a leader", step.current_term());
  if (step.termless()) return "Patroni holds the leader lock or can acquire it";
  if (!step.sync_wanted()) return "synchronous mode was disabled";
  if (!step.keys().leader || step.leader_name() != mine.value.leader) return {};
  const Peer* peer = step.peer(mine.value.leader);
  const bool accepts =
      peer != nullptr && peer->asked_at > freeze_->promised_at && peer->pg_port == Peer::Port::accepted;
  if (accepts && step.keys().beat && step.keys().beat->mod > mine.mod) return "the leader is alive";
  if (!step.waits_until(freeze_->promised_at + step.budgets.ttl)) return "no takeover occurred within ttl";
  step.probe(mine.value.leader, 200ms);
  return {};
}

// Returns true if the promise stands and no promotion is barred.
bool Voter::keep_promise(Step& step, const model::Keyed<Promise>& mine) {
  if (!freeze_) {  // a previous agent made it
    freeze_ = Freeze{};
    freeze_->term = mine.value.term;
    freeze_->leader = mine.value.leader;
    freeze_->nonce = step.view.freeze_record ? step.view.freeze_record->nonce : "";
  }
  if (freeze_->promised_at == BootTime{}) freeze_->promised_at = step.now;
  freeze_->unanswered = false;
  step.say("streaming stopped for the election; reporting last LSN {}", format_lsn(mine.value.position.lsn));
  if (const std::string why = why_withdraw(step, mine); !why.empty()) {
    withdraw(step, why);
    return false;
  }
  if (!eligibility_.promotion_barred(step)) return true;
  step.say(eligibility_.why_barred(step));
  mine.value.may_lead ? withdraw(step, step.state()) : start_frozen(step);  // other voters must not wait for this one
  return false;
}

void Voter::wait_as_nofailover(Step& step) {
  start_frozen(step);  // the candidate may need WAL from this member (W8)
  const bool has_candidate = std::ranges::any_of(step.keys().promises, [&](const auto& p) {
    return p.second.value.state == Promise::State::active && p.second.value.may_lead && step.keys().sync &&
           step.sync().standbys.contains(p.first);
  });
  if (!has_candidate && step.keys().sync) {
    step.say_more(fmt::format(
        "; no frozen voter can be promoted (nofailover): bring {} back with its data, or remove the tag from a voter",
        step.sync().leader));
  }
  freeze_->waiting_for = step.state();
}

void Voter::start_frozen(Step& step) const {
  if (!step.stopped() || !step.present() || !step.local_ready() || step.processes_remain() || !server_.may_start(step))
    return;
  if (configure(step, frozen_config(step), "frozen"))
    step.emit(StartPg{false}, "replicas exchange WAL during the election");
}

BootTime Voter::candidate_since(const Step& step) {
  if (freeze_->candidate_since == BootTime{}) freeze_->candidate_since = step.now;
  return freeze_->candidate_since;
}

void Voter::withdraw_stray_promise(Step& step) {
  if (!frozen(step) && active_promise(step, step.self.name) != nullptr)
    withdraw(step, "this member has an active LSN report but is not in an election");
}

void Voter::withdraw(Step& step, const std::string& why) {
  if (!step.dcs_ready()) return;
  const auto mine = step.keys().promises.find(step.self.name);
  Promise promise = mine == step.keys().promises.end() ? Promise{} : mine->second.value;
  promise.state = Promise::State::withdrawn;
  promise.run_id = step.self.run_id;
  step.emit(Txn{{own_promise_unchanged(step)}, {Write{Key{KeyKind::promise, step.self.name}, promise, 0}}, {}}, why,
            TxnFor::withdraw);
  if (freeze_) freeze_->unanswered = true;
}

void Voter::unfreeze(Step& step, const std::string& why) {
  if (freeze_ && step.keys().leader && step.keys().term && step.current_term() == freeze_->term)
    futile_[freeze_->term] = step.now;
  if (step.view.freeze_record && step.local_ready()) step.emit(ClearFreezeRecord{}, why);
  if (!step.view.freeze_record || step.under_way<ClearFreezeRecord>()) freeze_.reset();
}

}  // namespace pgdba::ha
