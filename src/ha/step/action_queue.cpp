#include "ha/step/action_queue.h"

namespace pgdba::ha {

void ActionQueue::add(ActionId id, PendingAction action) {
  pending_[id] = std::move(action);
}

std::optional<Finished> ActionQueue::finish(const Completion& done, BootTime now) {
  auto pending = pending_.extract(done.id);
  if (!pending) return std::nullopt;
  Finished finished{std::move(pending.mapped()), done};
  if (finished.action.lane == Lane::local) {
    local_done_at_ = std::max({local_done_at_, done.answered_at, finished.action.at});
    back_off(finished, now);
  } else if (finished.is<Txn>() && finished.succeeded()) {
    written_revision_ = std::max(written_revision_, done.revision);
  } else if (finished.is<Txn>()) {
    read_after_ = std::max(read_after_, finished.action.at);
  }
  return finished;
}

// A full or failing disk stays so for longer than a step. Each consecutive failure doubles the wait. The leader's SQL
// actions are exempt: they have intervals of their own, and nothing should wait for them.
void ActionQueue::back_off(const Finished& finished, BootTime now) {
  constexpr Duration kFirst = 10ms;
  constexpr Duration kLongest = 2s;
  const bool uses_disk = finished.is<WriteFreezeRecord, ClearFreezeRecord, ApplyConfig, MeasureWal, InitDb, CreateUsers,
                                     RecordTimeline, SkipTimelines, DiscardTimelines, MarkNovote, ClearNovote>();
  if (!uses_disk || finished.dropped()) return;
  if (finished.ok()) {
    failures_.erase(finished.action.body.index());
    return;
  }
  int& failures = failures_[finished.action.body.index()];
  failures = std::min(failures + 1, 8);
  local_retry_at_ = std::max(local_retry_at_, now + std::min<Duration>(kLongest, kFirst * (1 << failures)));
}

bool ActionQueue::idle(Lane lane) const {
  return std::ranges::none_of(pending_, [&](const auto& each) { return each.second.lane == lane; });
}

bool ActionQueue::acquires_lock() const {
  return std::ranges::any_of(pending_, [](const auto& each) { return each.second.purpose == TxnFor::acquire; });
}

bool ActionQueue::stops(StopPg::Mode mode) const {
  return std::ranges::any_of(pending_, [&](const auto& each) {
    const auto* stop = std::get_if<StopPg>(&each.second.body);
    return stop != nullptr && stop->mode == mode;
  });
}

bool ActionQueue::probes(const std::string& name) const {
  return std::ranges::any_of(pending_, [&](const auto& each) {
    const auto* probe = std::get_if<ProbePeer>(&each.second.body);
    return probe != nullptr && probe->name == name;
  });
}

}  // namespace pgdba::ha
