#include "ha/primary/tenure.h"

#include <utility>

namespace pgdba::ha {

void Tenure::completed(const Finished& finished) {
  if (finished.is<CreateUsers>() && finished.ok()) current_.users_created = true;
  if (!finished.is<Checkpoint>()) return;
  current_.checkpoint_requested = current_.checkpoint_done = current_.checkpoint_done || finished.ok();
  checkpointed_for_stop_ = true;
}

void Tenure::note_leading(const Step& step) {
  current_.led = true;
  incarnation_ = step.pg().incarnation;
}

void Tenure::note_start() {
  current_.led = true;
  current_.crashed = current_.stop_planned = current_.demoting = false;
}

bool Tenure::note_postmaster(const Step& step) {
  return std::exchange(incarnation_, step.pg().incarnation) != step.pg().incarnation;
}

// An earlier version may have begun the first term without leaving the marker file.
bool Tenure::users_missing(const Step& step) const {
  return step.pg().users_missing || (!current_.users_created && step.term_began_by("bootstrap"));
}

void Tenure::checkpoint_after_promotion(Step& step) {
  if (current_.checkpoint_done || current_.checkpoint_requested || step.under_way<Checkpoint>()) return;
  current_.checkpoint_requested = true;
  step.emit(Checkpoint{}, "after promotion, so that pg_rewind sees the new timeline");
}

}  // namespace pgdba::ha
