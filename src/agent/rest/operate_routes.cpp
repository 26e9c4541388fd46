// POST /restart and /reinitialize: conditions that need only this node's state are checked here with Patroni's
// texts; whether it may be done is the core's decision.
#include <fmt/format.h>

#include "agent/rest/api.h"

namespace pgdba::agent::rest {

using wire::RestAnswer;

bool leader_stays_stopped(const model::ClusterView& view) {
  if (!view.config || !view.config->value.pause || !view.leader) return false;
  const auto leader = view.members.find(view.leader->value);
  return leader != view.members.end() && (leader->second.value.state == model::PgState::stopped || leader->second.value.state == model::PgState::crashed);
}

Task<RestAnswer> Api::restart(const Call& call) {
  const wire::NodeStatus status = node_.status();
  auto request = wire::parse_restart_request(call.body, status.pause, node_.wall());
  if (!request) co_return request.error();
  if (request->schedule) {
    if (node_.restart_planned()) co_return RestAnswer{409, "Another restart is already scheduled", false};
    node_.plan_restart(PlannedRestart{*request, status.postmaster_start_time});
    co_return RestAnswer{202, "Restart scheduled", false};
  }
  if (status.state == model::PgState::starting) co_return RestAnswer{503, "postgres is still starting", false};
  if (!conditions_hold(*request, status)) co_return RestAnswer{503, "restart conditions are not satisfied", false};
  const Duration budget = request->timeout.value_or(node_.dynamic().primary_start_timeout);
  auto answer = co_await node_.operate(ha::Request::Kind::restart, false, node_.now() + budget);
  if (!answer) {
    // It has begun, and goes on; or it has not, and is dropped.
    if (node_.status().state != model::PgState::running) co_return RestAnswer{503, "postgres is still starting", false};
    co_return coded("restart_expired", 503, "restart failed: it could not start in time and will not be retried");
  }
  if (!answer->ok) co_return RestAnswer{503, answer->text.empty() ? "restart failed" : answer->text, false};
  co_return RestAnswer{200, "restarted successfully", false};
}

RestAnswer Api::delete_restart() {
  if (!node_.restart_planned()) return RestAnswer{404, "no restarts are scheduled", false};
  node_.plan_restart(std::nullopt);
  return RestAnswer{200, "scheduled restart deleted", false};
}

Task<RestAnswer> Api::reinitialize(const Call& call) {
  auto request = wire::parse_reinitialize_request(call.body);
  if (!request) co_return request.error();
  const bool clones_remote = request->force && node_.status().role == model::Role::standby_leader;
  if (node_.believes_leader() && !clones_remote) co_return coded("reinitialize_leader", 503, "I am the leader, can not reinitialize");
  const model::ClusterView* view = node_.cluster();
  // The request would wait for the end of the pause, and delete the data when it is no longer expected.
  if (view == nullptr || !view->leader || leader_stays_stopped(*view)) co_return coded("no_clone_source", 503, "Cluster has no leader, can not reinitialize");
  const auto kind = request->from_leader ? ha::Request::Kind::reinitialize_from_leader : ha::Request::Kind::reinitialize;
  auto answer = co_await node_.operate(kind, request->force, node_.now() + 2s);
  // A refusal comes at once. Otherwise the node leaves the synchronous set first, and goes on after this answer.
  if (!answer && answer.error().code == Errc::timeout) co_return RestAnswer{200, "reinitialize started", false};
  if (!answer) co_return RestAnswer{503, answer.error().text, false};
  if (!answer->ok && answer->began) co_return coded("clone_failed", 503, answer->text);
  if (!answer->ok) co_return RestAnswer{503, answer->text, false};
  co_return RestAnswer{200, "reinitialize started", false};
}

}  // namespace pgdba::agent::rest
