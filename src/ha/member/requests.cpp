#include "ha/member/requests.h"

#include <algorithm>

#include "ha/waits.h"

namespace pgdba::ha {

void Requests::completed(Step& step, const Finished& finished) {
  if (finished.is<StopPg>() && finished.ok() && restart_) stopped_for_restart_ = true;
  if (!finished.is<StartPg>() || finished.dropped() || !stopped_for_restart()) return;
  const std::string text = finished.ok() ? "restarted successfully" : "restart failed: " + finished.done.text;
  step.emit(Answer{*restart_, finished.ok(), text}, "PostgreSQL was restarted");
  answered_restart_ = std::exchange(restart_, std::nullopt);
  stopped_for_restart_ = false;
}

void Requests::drop_abandoned_restart(const Step& step) {
  if (!restart_ || stopped_for_restart_ || step.under_way<StopPg>()) return;
  if (std::ranges::none_of(step.view.requests, [&](const Request& request) { return restart_ == request.id; }))
    restart_.reset();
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
  if (restart_)
    return void(step.emit(Answer{request.id, false, "restart already in progress"}, "another request is in progress"));
  restart_ = request.id;
  stopped_for_restart_ = false;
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
