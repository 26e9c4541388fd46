// The agent's interface to the REST API and the web page (rest::Node).
#include <fmt/format.h>

#include <algorithm>

#include "agent/agent.h"
#include "agent/own_metrics.h"
#include "agent/reader_drain.h"
#include "agent/rest/access.h"
#include "agent/status.h"
#include "net/log.h"
#include "wire/backup_plan.h"
#include "wire/cluster_json.h"

namespace pgdba::agent {

namespace {

constexpr Duration kNow = 20ms;         // minimum interval between polls that requests trigger
constexpr Duration kOwnWriteSeen = 1s;  // the longest that a write of the REST API waits for the watch to show it

}  // namespace

wire::NodeStatus Agent::status() const {
  StatusInput in;
  in.pg = &local_.reading();
  in.cluster = watch_.view();
  in.cluster_fresh = cluster_fresh();
  in.local_action = lanes_.running(ha::Lane::local);
  in.now = loop_.now();
  in.standing = core_->status(in.now);
  in.wall = loop_.wall_now();
  in.scope = settings_.scope;
  in.name = settings_.name;
  in.tags = settings_.tags;
  in.conditions = conditions();
  in.situation = log_.state();
  in.config_revision = config_shown_;
  in.generated_config = client_access_.generated();
  const wire::JsonValue backups = backups_.standing();
  wire::NodeStatus out = make_status(in);
  if (out.state == model::PgState::initdb && settings_.bootstrap.custom) {
    const bool recovering = local_.progress().step == pg::kBootstrapRecoveryStep;
    out.state = recovering ? model::PgState::bootstrap_starting : model::PgState::custom_bootstrap;
  }
  outage_.describe(in.local_action, *out.pgdba);
  settings_check_.describe(*out.pgdba);
  out.pgdba->flow = flow_.flow();
  out.pgdba->disks = tally_.surroundings.disks;
  const net::TlsEnds tls = server_ ? server_->tls_ends() : net::TlsEnds();
  out.pgdba->certificate_end = tls.certificate.transform(wire::epoch_seconds);
  out.pgdba->authority_end = tls.authority.transform(wire::epoch_seconds);
  if (out.pgdba && !backups.is_null()) out.pgdba->backup = wire::format_json_value(backups, JsonStyle::compact);
  if (out.pgdba) access_.add_to(*out.pgdba);
  site_link_.describe(*out.pgdba);
  upgrade_.describe(out);
  out.watchdog_failed = hooks_.watchdog_failed();
  if (planned_) {
    out.scheduled_restart = record_of(*planned_);
    out.scheduled_restart->postmaster_start_time.clear();
  }
  return out;
}

model::Conditions Agent::conditions() const {
  using model::condition;
  model::Conditions out = steps_.conditions;
  out.append_range(full_disk_problems(tally_.surroundings));
  out.append_range(hooks_.warnings());
  const pg::Archiver::Standing& archive = local_.unarchived();
  if (archive.waiting > 0 && !archive.problem.empty())
    out.push_back(condition("wal_not_archived", std::to_string(archive.waiting), archive.problem));
  const auto& answers = local_.reading().answers;
  if (answers && !answers->not_archived.empty())
    out.push_back(condition("archiving_fails", answers->not_archived, settings_.name));
  if (answers && answers->replay_paused && !answers->outgrown) out.push_back(condition("replay_paused"));
  // Each member sees the same etcd and configuration: the leader speaks for all.
  if (core_->status(loop_.now()).leader || watch_.view() == nullptr || !watch_.view()->leader) {
    out.append_range(dynamic_.refused());
    for (const std::string& problem : dynamic_.access_problems()) out.push_back(condition("setting_rejected", problem));
    out.append_range(store_.findings());
  }
  out.append_range(backups_.warnings());
  return out;
}

Task<net::Response> Agent::answer_heartbeat(const net::Request& request, const net::PeerAddress& peer) {
  if (auto refusal = rest::refuse(request, peer, settings_.restapi, watch_.view())) co_return std::move(*refusal);
  const auto heartbeat = wire::parse_heartbeat(request.body);
  if (!heartbeat) co_return rest::json_response("{}", 400);
  const bool granted = core_ && core_->grant(*heartbeat, loop_.now());
  if (heartbeat->timeout == Duration{}) wake_.notify();  // an election may be waiting for the release
  co_return rest::json_response("{}", granted ? 200 : 409);
}

bool Agent::cluster_fresh() const {
  return watch_.view() != nullptr && loop_.now() < watch_.view()->as_of + dynamic_.in_force().timings.ttl;
}

bool Agent::believes_leader() const {
  return core_->status(loop_.now()).leader;
}

Lsn Agent::leader_lsn() const {
  return agent::leader_lsn(local_.reading(), watch_.view());
}

Duration Agent::late() const {
  if (upgrade_.suspended()) return {};
  return std::max<Duration>(Duration{0}, loop_.now() - steps_.next_at);
}

std::vector<wire::OwnMetric> Agent::metrics() const {
  OwnFigures figures{.pg = local_.reading(), .leaders = tally_.leaders, .surroundings = tally_.surroundings};
  figures.cluster = watch_.view();
  figures.now = loop_.now();
  figures.standing = core_->status(figures.now);
  figures.steps = tally_.steps;
  figures.actions = tally_.actions;
  figures.unarchived = local_.unarchived().waiting;
  figures.backups = backups_.standing();
  figures.lines_dropped = log::dropped();
  if (server_) {
    figures.http = server_->counters();
    figures.tls = server_->tls_ends();
  }
  std::vector<wire::OwnMetric> out = own_metrics(figures);
  for (wire::OwnMetric& metric : flow_.metrics()) out.push_back(std::move(metric));
  out.append_range(health_.metrics());
  return site_link_.with_metrics(std::move(out));
}

Task<Result<dcs::TxnResult>> Agent::write(dcs::Txn txn, BootTime deadline) {
  for (dcs::Compare& compare : txn.compares) compare.key = prefix_ + compare.key;
  for (dcs::Op& op : txn.then_ops) op.key = prefix_ + op.key;
  const auto sent = watch_.sending();
  auto answer = co_await store_.txn(std::move(txn), deadline);
  if (!answer) co_return answer;
  watch_.wrote(sent, answer->header.revision);
  // Waits until the watch delivers the write, so that the next request to this member sees it.
  const BootTime limit = std::min(deadline, loop_.after(kOwnWriteSeen));
  const auto seen = [&] { return watch_.view() != nullptr && watch_.view()->revision >= answer->header.revision; };
  while (answer->succeeded && !seen() && loop_.now() < limit) co_await changed_.wait_until(limit);
  co_return answer;
}

Task<void> Agent::look_again(BootTime deadline) {
  const BootTime asked = loop_.now() - kNow;
  if (local_.reading().measured_at >= asked || upgrade_.suspended()) co_return;
  local_.observe_now();
  while (local_.reading().measured_at < asked && loop_.now() < deadline) co_await changed_.wait_until(deadline);
}

Task<Result<wire::NodeStatus>> Agent::ask(std::string api_url, BootTime deadline) {
  return peers_.status(std::move(api_url), deadline);
}

Task<Result<net::Response>> Agent::pass_on(std::string api_url, net::Request request, BootTime deadline) {
  return peers_.pass_on(std::move(api_url), std::move(request), deadline);
}

Task<Result<ha::Answer>> Agent::operate(ha::Request::Kind kind, bool force, BootTime deadline) {
  if (upgrade_.suspended())
    co_return ha::Answer{0, false, "a major upgrade is not finished: pgdba cluster upgrade --finish"};
  std::optional<ReaderDrain> drain;
  if (kind == ha::Request::Kind::restart && status().replica && cluster() != nullptr && !cluster()->poolers.empty()) {
    drain.emplace(std::bind_front(&Agent::publish_drain_tag, this));
    co_await ReaderDrain::wait(loop_, local_.server().local_target("pgdba_drain"), deadline);
  }
  const uint64_t id = orders_.next_id++;
  orders_.requests.push_back({id, kind, force});
  orders_.answers[id] = std::nullopt;
  if (kind == ha::Request::Kind::recover) strict_mode_.recovery_requested(id);
  wake_.notify();
  while (!orders_.answers[id] && loop_.now() < deadline)
    co_await changed_.wait_until(std::min(deadline, loop_.after(1s)));
  std::optional<ha::Answer> answer = std::move(orders_.answers[id]);
  orders_.answers.erase(id);
  if (!answer) {
    if (kind == ha::Request::Kind::restart) {
      std::erase_if(orders_.requests, [id](const ha::Request& request) { return request.id == id; });
      log::warning("agent", "the restart request timed out; the restart is canceled unless it has already started");
      wake_.notify();
    }
    co_return fail(Errc::timeout, "no response yet");
  }
  co_return std::move(*answer);
}

}  // namespace pgdba::agent
