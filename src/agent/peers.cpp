#include "agent/peers.h"

#include "base/text.h"
#include "net/http.h"
#include "net/port.h"
#include "wire/cluster_json.h"
#include "wire/failsafe_json.h"

namespace pgdba::agent {

namespace {

ha::Peer::Port port_word(net::Probe probe) {
  switch (probe) {
    case net::Probe::accepted: return ha::Peer::Port::accepted;
    case net::Probe::refused: return ha::Peer::Port::refused;
    case net::Probe::unreachable: return ha::Peer::Port::unreachable;
    case net::Probe::timeout: break;
  }
  return ha::Peer::Port::timeout;
}

}  // namespace

void note_status(const wire::NodeStatus& status, ha::Peer& peer) {
  peer.api_answered = true;
  peer.running = status.state == model::PgState::running;
  peer.is_primary = (status.primary && status.role == model::Role::primary) || (status.pgdba && status.pgdba->lock_ms.value_or(0) > 0);
  peer.timeline = status.timeline.value_or(0);
  peer.may_lead = status.tags.may_lead() && !status.watchdog_failed && !(status.pgdba && status.pgdba->wal_in_doubt);
  peer.watchdog_failed = status.watchdog_failed;
  peer.disk_full = status.pgdba && model::has(status.pgdba->conditions, "disk_full");
  peer.streams = status.replication_state == "streaming";
  peer.reported_lsn = status.wal_position();
  peer.no_data = status.pgdba && status.pgdba->no_data && !status.pgdba->position;
  if (status.pgdba) {
    // Our own agents say outright whether they have a position (W4, R1).
    if (status.pgdba->position) {
      peer.position = status.pgdba->position->lsn;
      peer.timeline = status.pgdba->position->timeline;
    }
  } else {
    peer.position = status.wal_position();
  }
}

Peers::Peers(net::Loop& loop, const conf::AgentSettings& settings, std::shared_ptr<net::TlsContext> tls) : loop_(loop), client_(loop, tls), heartbeats_(loop, tls) {
  set_credentials(settings);
}

void Peers::set_credentials(const conf::AgentSettings& settings) {
  const bool own = !settings.ctl.username.empty();
  const std::string& user = own ? settings.ctl.username : settings.restapi.username;
  if (!user.empty()) authorization_ = net::basic_auth(user, own ? settings.ctl.password : settings.restapi.password);
}

Task<Result<net::Response>> Peers::get(std::string api_url, std::string path, BootTime deadline) {
  auto url = net::parse_url(api_url);
  if (!url) co_return std::unexpected(std::move(url.error()));
  url->target = std::move(path);
  net::Request request;
  if (!authorization_.empty()) request.headers.emplace_back("Authorization", authorization_);
  request.headers.emplace_back("Cache-Control", "no-cache");  // as it is now: decisions hang on it
  co_return co_await client_.request(std::move(*url), std::move(request), deadline);
}

Task<Result<wire::NodeStatus>> Peers::status(std::string api_url, BootTime deadline) {
  auto response = co_await get(std::move(api_url), "/patroni", deadline);
  if (!response) co_return std::unexpected(std::move(response.error()));
  co_return wire::parse_status_answer(response->body);
}

Task<Result<net::Response>> Peers::pass_on(std::string api_url, net::Request request, BootTime deadline) {
  auto url = net::parse_url(api_url);
  if (!url) co_return std::unexpected(std::move(url.error()));
  url->target = request.target;
  co_return co_await client_.request(std::move(*url), std::move(request), deadline);
}

Task<bool> Peers::alive(std::string api_url, BootTime deadline) {
  auto response = co_await get(std::move(api_url), "/liveness", deadline);
  co_return response.has_value();
}

Task<Result<bool>> Peers::send_heartbeat(ha::SendHeartbeat action) {
  auto url = net::parse_url(action.api_url);
  if (!url) co_return std::unexpected(std::move(url.error()));
  url->target = kHeartbeatPath;
  net::Request request;
  request.method = "POST";
  request.body = wire::format_heartbeat(action.heartbeat);
  if (!authorization_.empty()) request.headers.emplace_back("Authorization", authorization_);
  const BootTime deadline = loop_.after(std::max(action.heartbeat.timeout, model::kMinFailureTimeout));
  auto response = co_await heartbeats_.request(std::move(*url), std::move(request), deadline);
  if (response && (response->status == 401 || response->status == 403)) co_return fail(Errc::invalid, response->body);
  co_return response && response->status == 200;
}

Task<Result<Lsn>> Peers::request_consent(ha::RequestConsent action) {
  auto url = net::parse_url(action.api_url);
  if (!url) co_return fail(Errc::invalid, "the address of its REST API is not known");
  url->target = "/failsafe";
  net::Request request;
  request.method = "POST";
  request.body = wire::format_consent_request(action.request);
  if (!authorization_.empty()) request.headers.emplace_back("Authorization", authorization_);
  auto response = co_await heartbeats_.request(std::move(*url), std::move(request), loop_.after(model::kFailsafeRequestTimeout));
  if (!response) co_return std::unexpected(std::move(response.error()));
  if (response->status != 200 || response->body != wire::kConsentAccepted) {
    const std::string text = response->body.starts_with('<') ? "" : " " + response->body.substr(0, 200);
    co_return fail(Errc::denied, "HTTP status " + std::to_string(response->status) + text);
  }
  const int64_t position = parse_int(net::find_header(response->headers, "lsn").value_or("")).value_or(0);
  co_return Lsn{static_cast<uint64_t>(std::max<int64_t>(position, 0))};
}

Task<bool> Peers::ping(ha::PingLeader action) {
  const auto responded = std::make_shared<net::Event>(loop_);
  const BootTime deadline = loop_.after(action.timeout);
  auto ask = [](net::Loop& loop, std::string host, uint16_t port, BootTime until, std::shared_ptr<net::Event> event) -> Task<void> {
    if (co_await net::process_responds(loop, std::move(host), port, until)) event->notify();
  };
  if (auto pg = wire::parse_conn_url(action.conn_url)) loop_.spawn(ask(loop_, pg->host, pg->port, deadline, responded), "ping");
  if (auto api = net::parse_url(action.api_url)) loop_.spawn(ask(loop_, api->host, api->port, deadline, responded), "ping");
  co_return co_await responded->wait_until(deadline);
}

Task<bool> Peers::probe_link(ha::ProbeLink action) {
  const auto pg = wire::parse_conn_url(action.conn_url);
  if (!pg) co_return false;
  co_return co_await net::port_is_open(loop_, pg->host, pg->port, loop_.after(action.timeout));
}

Task<ha::Peer> Peers::probe(std::string conn_url, std::string api_url, BootTime deadline) {
  ha::Peer peer;
  peer.asked_at = loop_.now();
  auto pg = wire::parse_conn_url(conn_url);
  auto api = net::parse_url(api_url);
  auto ask_pg = [](net::Loop& loop, std::optional<wire::HostPort> at, BootTime until, ha::Peer& into) -> Task<void> {
    if (at) into.pg_port = port_word(co_await net::probe_tcp(loop, at->host, at->port, until));
  };
  auto ask_api_port = [](net::Loop& loop, Result<net::Url> at, BootTime until, ha::Peer& into) -> Task<void> {
    if (at) into.api_port = port_word(co_await net::probe_tcp(loop, at->host, at->port, until));
  };
  auto ask_status = [](Peers& self, std::string url, BootTime until, ha::Peer& into) -> Task<void> {
    auto status = co_await self.status(std::move(url), until);
    if (status) note_status(*status, into);
  };
  std::vector<Task<void>> questions;
  questions.push_back(ask_pg(loop_, pg, deadline, peer));
  questions.push_back(ask_api_port(loop_, api, deadline, peer));
  questions.push_back(ask_status(*this, std::move(api_url), deadline, peer));
  co_await loop_.all(std::move(questions));
  peer.answered_at = loop_.now();
  co_return peer;
}

}  // namespace pgdba::agent
