// Members that go away and return: the slots that keep their WAL, and what they do when nobody has it any more.
//
// Invariant: a member that follows either streams, or is on its way to, or says in `status` what it lacks. Its data
// directory is given up only when PostgreSQL has looked for the next WAL everywhere (its own disk, the archive, the
// leader) for a while, and the leader of this term says that the segment is gone; and then as any other is (W9, R2).
#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "ha/impl.h"

namespace pgdba::ha {

SlotsInput Core::Impl::slots_input(bool leads) const {
  SlotsInput in;
  in.self = self.name;
  in.leads = leads;
  in.may_lead = self.tags.may_lead();
  in.paused = config().pause;
  in.cluster = &c();
  in.config = &config();
  in.pg = &*pg().answers;
  return in;
}

// In every step, whatever else is under way: `status` shows what the last one said.
void Core::Impl::warn_of_wal() {
  if (running()) {
    for (std::string& warning : Slots::warnings(slots_input(owner()))) d.warnings.push_back(std::move(warning));
  }
  if (!slots.problem.empty()) d.warnings.push_back("a configured replication slot is missing: " + slots.problem);
  const std::string& gone = rejoining.missing_wal.gone;
  if (gone.empty()) return;
  d.warnings.push_back(config().postgresql.clone_on_missing_wal
                           ? gone + ": this member will be cloned again"
                           : fmt::format("{}, and postgresql.clone_on_missing_wal is off: run pgdba cluster reinit {} "
                                         "to reinitialize this member",
                                         gone, self.name));
}

bool Core::Impl::keep_slots(bool leads) {
  if (!running()) return false;
  const SlotsInput in = slots_input(leads);
  if (leads) slots.planner.note_members(in, now, tenure.since);
  if (leads && !config().slots.empty()) {
    const bool urgent = slots.publication.is_urgent(in, slots.planner.status(in), pg().measured_at);
    if (urgent && now >= upkeep.status_at + waits::kRetry) upkeep.status_at = {};  // see keep_cluster_keys()
  }
  SlotsPlan plan = slots.planner.plan(in);
  if (keep_logical_slots(plan, leads)) return true;
  if (plan.drop.empty() && plan.make.empty() && plan.advance.empty()) return false;
  // Whoever streams waits for its slot; that one moves on, or goes, is in no hurry.
  BootTime next = slots.given_at + (plan.make.empty() ? waits::kRetry : waits::kRetrySoon);
  if (leads && plan.make.empty()) next = std::max(next, tenure.since + waits::kClientsReturn);
  if (now < next) {
    wake(next);
    return false;
  }
  slots.given_at = now;
  emit(SyncSlots{std::move(plan.drop), std::move(plan.make), std::move(plan.advance)},
       "retaining WAL for other members and for configured slots");
  return true;
}

bool Core::Impl::keep_logical_slots(const SlotsPlan& plan, bool leads) {
  if (const auto turn = slots.copy_turn.due(slots_input(leads), plan.copy, now)) {
    auto leader = c().members.find(leader_name());
    if (now < *turn) {
      wake(*turn);
    } else if (leader != c().members.end() && !pg().novote) {
      slots.copy_turn.attempted(now);
      emit(CopySlots{plan.copy, leader->first, leader->second.value.conn_url},
           "configured logical slots are missing on this standby");
      return true;
    }
  }
  // A restart may have applied the wal_level that the last attempt lacked.
  if (std::exchange(slots.logical_incarnation, pg().incarnation) != pg().incarnation) slots.logical_given_at = {};
  if (plan.make_logical.empty()) slots.problem.clear();
  if ((plan.make_logical.empty() && plan.advance_logical.empty()) || under_way<TendLogicalSlots>()) return false;
  if (now < slots.logical_given_at + (plan.make_logical.empty() ? waits::kRetry : waits::kMakeSlotAgain)) return false;
  slots.logical_given_at = now;
  emit(TendLogicalSlots{plan.make_logical, plan.advance_logical}, "declared in the configuration");
  return false;
}

bool Core::Impl::lacks_wal(const std::string& leader, const model::Member& member, model::Term term) {
  const model::PgAnswers& a = *pg().answers;
  MissingWal& missing = rejoining.missing_wal;
  if (missing.at != a.flush_lsn || missing.term != term || !a.streaming_from.empty()) {
    missing = {a.flush_lsn, term, now, false, {}};
  }
  missing.starved = missing.starved || a.starved;
  const BootTime patient = missing.since + (a.has_archive ? waits::kNextWalFromArchive : waits::kNextWal);
  if (!missing.starved || now < patient) {
    wake(patient);
    return false;
  }
  const UpstreamHistory* up = upstream();
  const bool answered = up && up->from == leader && (!up->in_recovery || led_by_standby()) && up->next == missing.at &&
                        up->asked_at >= patient;
  if (!answered || now >= up->asked_at + waits::kNextWal) {
    if (!under_way<FetchHistory>() && now >= rejoining.history_asked + waits::kRetry) {
      rejoining.history_asked = now;
      emit(FetchHistory{leader, member.conn_url, missing.at}, "checking whether the leader still has the required WAL");
    }
    wake(now + waits::kRetry);
  }
  if (!answered || !up->removed || missing.at >= up->flush_lsn) return false;
  missing.gone = fmt::format("WAL starting at {} is no longer available on {}{}", format_lsn(missing.at), leader,
                             a.has_archive ? " or in the archive" : "");
  begin_anew_without_wal();
  return true;
}

void Core::Impl::begin_anew_without_wal() {
  if (config().postgresql.clone_on_missing_wal) return rejoin(rejoining.missing_wal.gone, true);
  d.state = rejoining.missing_wal.gone;
  observe(1s);
  // Asking for it five times a second would only fill two logs. An archive may still get it.
  const bool asks_in_vain = running() && !pg().answers->has_archive;
  if (asks_in_vain)
    configured(standby_config(model::PgConfig::Upstream::none), "the required WAL is no longer available");
  if (stopped()) start_standby(d.state);
}

}  // namespace pgdba::ha
