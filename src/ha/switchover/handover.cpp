#include "ha/switchover/handover.h"

#include <fmt/format.h>

#include <algorithm>

#include "ha/election/failover_request.h"
#include "ha/etcd/etcd_tracker.h"
#include "ha/etcd/outdated_etcd.h"
#include "ha/hooks/watchdog.h"
#include "ha/lock/leader_lock.h"
#include "ha/member/local_server.h"
#include "ha/member/requests.h"
#include "ha/patroni/mixed_cluster.h"
#include "ha/primary/promotion.h"
#include "ha/step/keys.h"
#include "ha/step/postgres.h"
#include "ha/step/timelines.h"
#include "ha/switchover/lock_offer.h"
#include "ha/sync/standby_streams.h"
#include "ha/waits.h"
#include "model/tags.h"

namespace pgdba::ha {

using model::KeyKind;
using model::PgProcess;
using model::PgState;

void accept_offer(Step& step, const Eligibility& eligibility, Acquisition& acquisition) {
  const model::Switchover& offer = step.keys().switchover->value;
  step.say("taking over from {} at {}", offer.from, format_lsn(offer.shutdown_lsn.value_or(Lsn{})));
  step.observe(10ms);
  if (!step.dcs_ready() || !step.is_standby() || !step.self.tags.may_lead()) return;
  if (offer.handover ? eligibility.promotion_barred(step) : watchdog_failed(step))
    return;  // the operator can retry pre_promote at once
  if ((!offer.shutdown_lsn || step.answers().flush_lsn < *offer.shutdown_lsn) && step.rules.h1_handover_covers_end)
    return;
  if (!term_of(step, step.answers().timeline)) return;
  if (offer.handover && !awaited_forced_leader(step).empty()) return;  // D6
  if (step.pg().novote) {  // the leader has stopped, so it can no longer confirm this data by listing the member
    if (!offer.handover && step.answers().timeline == step.leader_timeline() && step.local_ready())
      step.emit(ClearNovote{}, "all WAL of the stopped leader is flushed here");
    return;
  }
  Txn txn = leader_and_sync_unchanged(step);
  if (step.rules.h2_cancel_before_restart || step.rules.s1_abort_by_cas)
    txn.compares.push_back(unchanged(KeyKind::switchover, step.keys().switchover));
  model::Switchover done = offer;
  done.state = model::Switchover::State::done;
  txn.puts.push_back(put(KeyKind::switchover, done));
  if (step.failover_requested()) txn.puts.push_back(put(KeyKind::failover, model::FailoverRequest{}));
  Claim claim{offer.handover ? "handover" : "switchover",
              fmt::format("{} stopped at {}, which is flushed here", offer.from,
                          format_lsn(offer.shutdown_lsn.value_or(Lsn{}))),
              acquisition.next_timeline(step)};
  if (step.sync_active()) claim.sync = sync_after(step, offer.from);
  claim.covers_writes = position_on(step, step.answers().timeline, step.answers().flush_lsn);
  acquisition.acquire(step, std::move(txn), claim);
}

void Handover::pass_lock(Step& step) {
  step.say(Situation::hands_over);
  step.observe(10ms);
  if (step.stopped() && step.wal_may_be_incomplete()) {
    if (step.dcs_ready() && step.pg().all_dead) give_up(step, "PostgreSQL exited with a WAL-related PANIC");
    return;
  }
  // A server that is only archiving cannot write, so the guardian need not kill it at the deadline.
  const bool archiving = !step.stopped() && step.pg().wal_end;
  if (archiving) server_.set_may_write(false);
  if (!step.dcs_ready() || (!archiving && (!step.pg().all_dead || !step.local_ready()))) return;
  if (!step.pg().wal_end) {
    // Without that position no member can be offered the lock, and an exiting agent cannot wait for a repair.
    if (!requests_.shutdown() || server_.measure_retry_at() <= requests_.shutdown()->since)
      return server_.measure_wal(step, "end of the shutdown record");
    return give_up(step, "the agent is shutting down and could not read local WAL");
  }
  if (offer_.planned_at() == BootTime{} && make_offer(step)) return;
  const model::Switchover* offered = own_switchover(step, model::Switchover::State::stopped);
  if (offered != nullptr && step.waits_until(offer_.planned_at() + waits::kCandidateTakesLock)) {
    step.say("stopped; waiting for {} to take the lock", offered->to);
    if (step.runs_patroni(offered->to)) release_to_patroni(step, lock_.still_held(), offer_.planned_at());
    return;
  }
  if (!offer_.cancel(step, "the candidate did not take the lock")) return;
  if (step.failover_requested()) return clear_failover_request(step, "the switchover was aborted");
  if (requests_.shutdown())
    return lock_.release(step, "the agent is shutting down and no other member could take over");
  if (!step.stopped()) return stop_now(step, "aborting WAL archiving to restart PostgreSQL");
  promotion_.start_as_primary(step, "the switchover was aborted");
}

void Handover::give_up(Step& step, const std::string& why) const {
  if (offer_.cancel(step, why)) lock_.release(step, why);
}

// Returns false if there is no candidate.
bool Handover::make_offer(Step& step) {
  model::Switchover record;
  if (const auto* drained = own_switchover(step, model::Switchover::State::draining)) {
    record = *drained;
  } else {  // a shutdown without a drain
    record.from = step.self.name;
    record.to = streams_.last_standby(step);
    record.term = step.newest_term();
    record.handover = true;
    record.hold_ms = 3000;
    record.reason = fmt::format("switchover: the agent of {} was stopped", step.self.name);
  }
  offer_.note_planned_stop(step.now);
  if (record.to.empty()) return false;
  record.state = model::Switchover::State::stopped;
  record.shutdown_lsn = step.pg().wal_end->lsn;
  step.emit(offer_.publication(step, record),
            fmt::format("stopped at {}; {} may take the lock", format_lsn(step.pg().wal_end->lsn), record.to),
            TxnFor::switchover);
  return true;
}

// A server that has written its shutdown record can acknowledge nothing, so it may go on archiving without the lock.
void Handover::end_archiving_if_needed(Step& step) const {
  if (step.pg().process != PgProcess::stopping || !step.pg().wal_end || requests_.shutdown() || lock_.is_owner(step))
    return;
  if (!step.keys().leader) return stop_now(step, "no leader; aborting WAL archiving to join the election");
  const long others = std::ranges::count_if(step.keys().members, [&](const auto& m) {
    return m.first != step.self.name && m.first != step.leader_name() && m.second.value.state == PgState::running &&
           model::may_be_synchronous(m.second.value.tags);
  });
  if (!step.sync_wanted() || others >= step.sync_node_count()) return;
  // An interrupted command can leave a partial file in the archive.
  if (step.waits_until(etcd_.term_seen_at(step) + waits::kArchiveCommand)) return;
  stop_now(step, fmt::format("writes on {} are waiting for this member; the agent will archive the remaining WAL",
                             step.leader_name()));
}

}  // namespace pgdba::ha
