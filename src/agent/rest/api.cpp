#include "agent/rest/api.h"

#include <fmt/format.h>

#include "agent/rest/access.h"
#include "agent/rest/config_summary.h"
#include "agent/rest/recovery.h"
#include "base/json_writer.h"
#include "net/log.h"
#include "wire/access_settings.h"
#include "wire/cluster_json.h"
#include "wire/condition_json.h"
#include "wire/config_json.h"

namespace pgdba::agent::rest {

using wire::RestAnswer;
using wire::Route;

net::Response json_response(std::string body, int status) {
  net::Response response;
  response.status = status;
  response.headers.emplace_back("Content-Type", "application/json");
  response.body = std::move(body);
  return response;
}

RestAnswer coded(model::Code code, int status, std::string text) {
  return {.code = status, .text = std::move(text), .condition = code.name()};
}

net::Response render(const RestAnswer& answer, bool json) {
  wire::RestBody body = wire::render_answer(answer, json);
  net::Response response;
  response.status = answer.code;
  response.headers.emplace_back("Content-Type", std::move(body.content_type));
  response.body = std::move(body.body);
  if (!answer.condition.empty()) response.headers.emplace_back(wire::kCodeHeader, answer.condition);
  if (answer.html) response.close = true;
  return response;
}

namespace {

net::Response bare(int status) {
  net::Response response;
  response.status = status;
  response.bare = true;
  return response;
}

RestAnswer bad_gateway(std::string why) {
  RestAnswer answer;
  answer.code = 502;
  answer.html = true;
  answer.text = std::move(why);
  return answer;
}

}  // namespace

std::optional<std::string_view> body_of(const net::Request& request) {
  if (request.body.empty() && !net::find_header(request.headers, "Content-Length")) return std::nullopt;
  return std::string_view(request.body);
}

// PostgreSQL may not answer, and whoever asks has little time.
constexpr Duration kReading = 200ms;

Task<net::Response> Api::answer(const net::Request& request, const net::PeerAddress& peer) {
  Call call{request, wire::parse_target(request.target), false, body_of(request)};
  if (auto type = net::find_header(request.headers, "Content-Type")) call.json = wire::is_json_content_type(*type);
  const Route route = wire::route(request.method, call.target.path);
  if (route == Route::patroni && net::find_header(request.headers, "Cache-Control") == "no-cache") {
    co_await node_.look_again(node_.now() + kReading);
  }
  if (route == Route::health) co_await await_unblocking(call);
  if (request.method == "GET" && call.target.path == wire::kConfigSummary && config_needs_login())
    co_return json_response(config_summary(node_.cluster()->config_json));
  if (route == Route::get_config && config_needs_login()) {
    if (auto refusal = refuse(request, peer, node_.settings().restapi, node_.cluster())) co_return std::move(*refusal);
  }
  if (!wire::is_unsafe(route)) co_return read(call, route);

  if (auto refusal = refuse_change(request, peer, route)) co_return std::move(*refusal);
  const std::string user = net::find_header(request.headers, "Authorization") ? node_.settings().restapi.username : "";
  call.caller = (user.empty() ? std::string("an operator") : user) + " from " + peer.ip;
  std::string json_body;
  RestAnswer answer = co_await change(call, route, json_body);
  log::info("rest", "{} {} from {}: {} {}", request.method, call.target.path, peer.ip, answer.code, log::quoted(answer.text));
  if (!json_body.empty()) co_return json_response(std::move(json_body), answer.code);
  co_return render(answer, call.json);
}

std::optional<net::Response> Api::refuse_early(const net::Request& head, const net::PeerAddress& peer) const {
  const Route route = wire::route(head.method, wire::parse_target(head.target).path);
  return wire::is_unsafe(route) ? refuse_change(head, peer, route) : std::nullopt;
}

std::optional<net::Response> Api::refuse_change(const net::Request& request, const net::PeerAddress& peer, Route route) const {
  conf::RestapiSettings settings = node_.settings().restapi;
  if (route == Route::switchover && access_.open_switchover && !net::find_header(request.headers, "Authorization")) settings.username.clear();
  return refuse(request, peer, settings, node_.cluster());
}

bool Api::config_needs_login() const {
  return access_.generated && node_.cluster() != nullptr &&
         (access_.container || wire::parse_access_settings(node_.cluster()->config_json).config_login);
}

net::Response Api::read(const Call& call, Route route) const {
  switch (route) {
    case Route::health: return health(call);
    case Route::liveness: {
      wire::LivenessInput in;
      const wire::NodeStatus status = node_.status();
      in.paused = status.pause;
      in.running_primary = status.role == model::Role::primary && status.state == model::PgState::running;
      in.since_last_cycle = node_.late();
      in.ttl = node_.dynamic().timings.ttl;
      return bare(wire::liveness_code(in));
    }
    case Route::readiness: {
      const wire::NodeStatus status = node_.status();
      wire::ReadinessInput in;
      in.status = &status;
      in.believes_leader = node_.believes_leader();
      in.has_cluster = node_.cluster_fresh();
      in.failsafe_active = status.failsafe_mode_is_active;
      in.leader_lsn = node_.leader_lsn();
      in.default_lag = node_.dynamic().maximum_lag_on_failover;
      return bare(wire::readiness_code(in, call.target));
    }
    case Route::patroni: return json_response(wire::format_status_answer(node_.status()));
    case Route::cluster: {
      if (node_.cluster() == nullptr) return render(bad_gateway("etcd has not been read yet"), call.json);
      return json_response(wire::format_cluster_answer(wire::make_cluster_report(*node_.cluster(), node_.settings().scope)));
    }
    case Route::history: {
      if (node_.cluster() == nullptr) return json_response("[]");
      return json_response(wire::format_history_answer(node_.cluster()->history));
    }
    case Route::get_config: {
      const model::ClusterView* cluster = node_.cluster();
      if (cluster == nullptr || cluster->config_json.empty()) return render(bad_gateway("there is no configuration in etcd"), call.json);
      auto text = wire::restyle_json(cluster->config_json, JsonStyle::spaced);
      if (!text) return render(bad_gateway("the configuration in etcd is not JSON"), call.json);
      return json_response(std::move(*text));
    }
    case Route::get_failsafe: {
      const model::ClusterView* cluster = node_.cluster();
      if (cluster == nullptr || !cluster->failsafe) return render(bad_gateway("there is no failsafe key"), call.json);
      auto text = wire::restyle_json(wire::format_failsafe(cluster->failsafe->value), JsonStyle::spaced);
      return text ? json_response(std::move(*text)) : render(bad_gateway("the failsafe key is not JSON"), call.json);
    }
    case Route::get_recovery: {
      if (node_.cluster() == nullptr) return render(bad_gateway("etcd has not been read yet"), call.json);
      return json_response(recovery_json(*node_.cluster(), node_.dynamic(), members_before_reset(node_)));
    }
    case Route::metrics: return metrics();
    default: break;
  }
  RestAnswer answer;
  answer.code = 501;
  answer.html = true;
  answer.text = fmt::format("Unsupported method ('{}')", call.request.method);
  return render(answer, call.json);
}

bool Api::passes_once_unblocked(const Call& call, const wire::NodeStatus& status) const {
  const bool blocked = status.pgdba && !status.pgdba->gate_open;
  const bool follows = status.role == model::Role::replica && !status.replication_state.empty() && !status.cluster_unlocked;
  return blocked && follows && health_code(call, status, true) == 200;
}

// A former primary is reported as running and streaming a moment before it accepts clients (G4), and scripts take that
// for a ready replica. Its health check therefore waits for the outcome, but only once for each postmaster.
Task<void> Api::await_unblocking(const Call& call) {
  for (;;) {
    const wire::NodeStatus status = node_.status();
    if (!passes_once_unblocked(call, status)) co_return;
    if (awaited_postmaster_ != status.postmaster_start_time) {
      awaited_postmaster_ = status.postmaster_start_time;
      unblocking_deadline_ = node_.now() + node_.dynamic().timings.ttl / 10;
    }
    if (node_.now() >= unblocking_deadline_) co_return;
    co_await node_.changed(unblocking_deadline_);
  }
}

net::Response Api::health(const Call& call) const {
  const wire::NodeStatus status = node_.status();
  const int code = health_code(call, status, !status.pgdba || status.pgdba->gate_open);
  if (call.request.method != "GET") return bare(code);
  return json_response(wire::format_status_answer(status), code);
}

int Api::health_code(const Call& call, const wire::NodeStatus& status, bool gate_open) const {
  // Behind a closed gate (G4), or before it has come out of recovery, PostgreSQL lets no client in: a load balancer must
  // not send any.
  wire::NodeStatus judged = status;
  if (!gate_open && judged.state == model::PgState::running) judged.state = model::PgState::starting;
  wire::HealthInput in;
  in.status = &judged;
  in.has_cluster = node_.cluster_fresh();
  const bool supported = !status.pgdba || status.pgdba->support_ms.value_or(1) > 0;
  in.standby_cluster = status.role == model::Role::standby_leader;
  const bool serves = in.standby_cluster ? status.state == model::PgState::running : status.primary.has_value();
  in.believes_leader = node_.believes_leader() && supported && gate_open && serves;
  in.noloadbalance = node_.settings().tags.noloadbalance;
  in.leader_lsn = node_.leader_lsn();
  in.tags = &node_.settings().tags;
  return wire::health_code(in, call.target);
}

net::Response Api::metrics() const {
  const wire::NodeStatus status = node_.status();
  wire::MetricsInput in;
  in.status = &status;
  in.failsafe_mode_enabled = node_.dynamic().failsafe_mode;
  const model::ClusterView* cluster = node_.cluster();
  in.failsafe_member = cluster != nullptr && cluster->failsafe && cluster->failsafe->value.contains(node_.settings().name);
  const model::Tags& tags = node_.settings().tags;
  in.failover_priority = tags.may_lead() ? tags.failover_priority : 0;
  in.own = node_.metrics();
  net::Response response;
  response.headers.emplace_back("Content-Type", "text/plain");
  response.body = wire::format_metrics(in);
  return response;
}

Task<RestAnswer> Api::change(const Call& call, Route route, std::string& json_body) {
  switch (route) {
    case Route::patch_config: co_return co_await patch_config(call, json_body);
    case Route::put_config: co_return co_await put_config(call, json_body);
    case Route::switchover: co_return co_await switchover(call, true);
    case Route::failover: co_return co_await switchover(call, false);
    case Route::delete_switchover: co_return co_await delete_switchover();
    case Route::restart: co_return co_await restart(call);
    case Route::delete_restart: co_return delete_restart();
    case Route::reinitialize: co_return co_await reinitialize(call);
    case Route::reload:
      if (auto done = node_.reload(); !done) co_return RestAnswer{503, "not reloaded: " + done.error().text, false};
      co_return RestAnswer{202, "reload scheduled", false};
    case Route::recover: co_return co_await rest::recover(node_);
    case Route::sigterm: co_return RestAnswer{202, "", false};
    default: break;
  }
  co_return RestAnswer{501, fmt::format("Unsupported method ('{}')", call.request.method), true};
}

}  // namespace pgdba::agent::rest
