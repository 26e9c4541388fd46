#include "ha/member/requests.h"

#include <algorithm>

#include "ha/waits.h"

namespace pgdba::ha {

void Requests::completed(Step& step, const Finished& finished) {
  if ((finished.is<StopPg>() || finished.is<CopySlots>()) && finished.ok() && restart_) stopped_for_restart_ = true;
  if (!finished.is<StartPg>() || finished.dropped() || (!restart_ && !starting_restart_)) return;
  // Also without a stop: the server may have been unable to start before the request.
  if (!finished.ok()) return fail_restart(step, finished.done.text);
  watches_start_ = true;
  if (!stopped_for_restart()) return;
  starting_restart_ = answered_restart_ = std::exchange(restart_, std::nullopt);
  stopped_for_restart_ = false;
}

void Requests::observe_start(Step& step) {
  if (!watches_start_ || !step.pg_is_current()) return;
  // After a deliberate stop, for example because the leader has changed, the next start decides.
  if (step.stopped() && step.pg().exit_unexpected) return fail_restart(step, "PostgreSQL exited during startup");
  if (step.pg().process != model::PgProcess::running) return;
  watches_start_ = false;
  if (const auto id = std::exchange(starting_restart_, std::nullopt))
    step.emit(Answer{*id, true, "restarted successfully"}, "PostgreSQL was restarted");
}

void Requests::fail_restart(Step& step, const std::string& cause) {
  watches_start_ = stopped_for_restart_ = false;
  if (!restart_ && !starting_restart_) return;
  answered_restart_ = std::exchange(restart_ ? restart_ : starting_restart_, std::nullopt);
  step.emit(Answer{*answered_restart_, false, "restart failed: " + cause}, "PostgreSQL did not start");
}

void Requests::drop_abandoned_restart(const Step& step) {
  const auto awaited = [&](const std::optional<uint64_t>& id) {
    return std::ranges::any_of(step.view.requests, [&](const Request& request) { return id == request.id; });
  };
  if (!awaited(starting_restart_)) starting_restart_.reset();
  if (!awaited(restart_) && !stopped_for_restart_ && !step.under_way<StopPg>()) restart_.reset();
}

void Requests::receive_shutdown(Step& step, const Request& request) {
  if (!shutdown_) {
    shutdown_ = Shutdown{request.force, step.now};
    // A rewind can be running the server for its recovery, and post_bootstrap has no time limit.
    if (step.under_way<CreateUsers>() || step.under_way<Rewind>()) step.emit(CancelJob{}, "the agent is shutting down");
  }
  shutdown_->force = shutdown_->force || request.force;
}

void Requests::receive_restart(Step& step, const Request& request) {
  if (restart_ == request.id || answered_restart_ == request.id) return;
  if (restart_ || starting_restart_)
    return void(step.emit(Answer{request.id, false, "restart already in progress"}, "another request is in progress"));
  restart_ = request.id;
  watches_start_ = stopped_for_restart_ = false;
}

void Requests::refuse_restart(Step& step, const std::string& why) {
  if (!restart_ || stopped_for_restart_ || step.under_way<StopPg>()) return;
  step.emit(Answer{*restart_, false, why}, why);
  answered_restart_ = std::exchange(restart_, std::nullopt);
}

void Requests::receive_reinitialization(Step& step, const Request& request) {
  if ((reinitialization_ && reinitialization_->id == request.id) || answered_reinitialization_ == request.id) return;
  const auto refuse = [&](const char* text, const char* why) { step.emit(Answer{request.id, false, text}, why); };
  const bool leads = step.leader_name() == step.self.name;
  if (leads && !(request.force && step.in_standby_term()))
    return refuse("I am the leader, can not reinitialize", "the leader holds the data");
  if (leads && step.config().pause)
    return refuse("the standby leader cannot be reinitialized in a pause; run: pgdba cluster resume", "paused");
  if (!step.keys().leader) return refuse("Cluster has no leader, can not reinitialize", "no leader to clone from");
  if (reinitialization_ && !request.force)
    return refuse("reinitialize already in progress", "another request is in progress");
  if (request.force) {  // it replaces the previous request, and any clone or rewind
    const std::string why = "a forced reinitialize was requested";
    answer_reinitialization(step, false, "reinitialize canceled: " + why, why);
    canceled_copy_ = step.copying();
    if (canceled_copy_) step.emit(CancelJob{}, why);
  } else if (step.under_way<Rewind>()) {  // a clone in progress serves the request instead
    canceled_copy_ = true;
    step.emit(CancelJob{}, "a reinitialize was requested");
  }
  reinitialization_ = {request.id, request.kind == Request::Kind::reinitialize_from_leader, leads};
}

void Requests::answer_reinitialization(Step& step, bool ok, const std::string& text, const std::string& why,
                                       bool began) {
  if (!reinitialization_) return;
  answered_reinitialization_ = reinitialization_->id;
  step.emit(Answer{reinitialization_->id, ok, text, began}, why);
  reinitialization_.reset();
}

void Requests::refuse_reinitialization_of_leader(Step& step) {
  answer_reinitialization(step, false, "I am the leader, can not reinitialize", "the leader holds the data");
}

bool Requests::stop_standby_for_restart(Step& step) const {
  if (!restart_ || step.stopped()) return false;
  if (step.local_ready() && !stopped_for_restart_)
    step.emit(StopPg{StopPg::Mode::fast, waits::kOrderedStop}, "restart requested");
  return true;
}

}  // namespace pgdba::ha
