#include "ha/bootstrap/external_server.h"

#include "ha/lock/leader_lock.h"
#include "ha/step/timelines.h"

namespace pgdba::ha {

bool ExternalServer::is_unmanaged(const Step& step) const {
  if (step.stopped() || lock_.owns_lock()) return false;
  if (step.under_way<FinishRecovery>() || (recovery_ != 0 && !step.pg_is_current())) return true;
  const model::Newcomer& found = step.pg().newcomer;
  if (!found.started_elsewhere) return false;
  if (!step.rules.g7_only_unclaimed) return true;
  if (!found.unclaimed) return false;
  // The last case is this member's own acquisition, whose answer is late.
  return step.no_cluster() || !step.pg().control || step.of_another_cluster() || lock_.names_member(step, lock_.id());
}

void ExternalServer::finish_recovery(Step& step) {
  recovery_ = step.emit(FinishRecovery{}, "creating a new cluster from a restored backup");
}

bool ExternalServer::attach_guardian(Step& step) const {
  if (!step.pg().newcomer.started_elsewhere || step.stopped()) return false;
  if (!step.pg().guardian_alive) {
    step.say("attaching a guardian to this server");
    step.observe(20ms);
    if (step.local_ready()) step.emit(AttendPg{}, "PostgreSQL was started outside pgdba");
    return true;
  }
  if (!lock_.is_owner(step) || !step.term_is_ours()) return false;
  const uint32_t timeline = step.keys().term->value.timeline;
  const model::TimelineRecord* record = timeline_record(step, timeline);
  if (record == nullptr || record->node != step.self.name || has_nonce(step, timeline, record->nonce)) return false;
  step.observe(20ms);
  if (step.local_ready()) step.emit(RecordTimeline{timeline, record->nonce}, "the new local timeline");
  return true;
}

}  // namespace pgdba::ha
