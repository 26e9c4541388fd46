#include "deploy/server/etcd/etcd_members.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "deploy/server/servers.h"
#include "net/http_client.h"
#include "wire/etcd_json.h"
#include "wire/json_value.h"

namespace pgdba::deploy {

namespace {

std::string name_member(uint64_t id) {
  return fmt::format(R"({{"ID":"{}"}})", id);
}

}  // namespace

EtcdStep next_step(const std::vector<EtcdMember>& members, const std::string& my_peer_url) {
  const auto is_me = [&](const EtcdMember& member) {
    return std::ranges::find(member.peer_urls, my_peer_url) != member.peer_urls.end();
  };
  const auto me = std::ranges::find_if(members, is_me);
  const auto voters = std::ranges::count_if(members, [](const EtcdMember& member) { return !member.learner; });
  const auto other =
      std::ranges::find_if(members, [&](const EtcdMember& member) { return member.learner && !is_me(member); });
  if (me == members.end()) {
    if (other != members.end()) return {EtcdStep::Kind::promote_other, other->id};
    return {EtcdStep::Kind::add_me, 0};
  }
  if (me->learner && voters % 2 == 0) return {EtcdStep::Kind::promote_me, me->id};
  return {};
}

std::string initial_cluster(const std::vector<EtcdMember>& members, const NodeFile& node) {
  std::string out;
  for (const EtcdMember& member : members) {
    for (const std::string& url : member.peer_urls)
      out += fmt::format("{}{}={}", out.empty() ? "" : ",", member.name.empty() ? node.self.name : member.name, url);
  }
  return out;
}

EtcdMembers::EtcdMembers(net::Loop& loop, const NodeFile& node)
    : loop_(loop), cluster_(node.cluster), urls_(node.etcd_urls()) {
  tls_.ca_file = node.authority_certificate();
  tls_.cert_file = node.certificate();
  tls_.key_file = node.key();
}

EtcdMembers::EtcdMembers(net::Loop& loop, const NodeFile& node, const Server& endpoint) : EtcdMembers(loop, node) {
  urls_ = {https(endpoint.address, kEtcdPort)};
}

// Tries the next address if nothing was sent or the member cannot serve the request, as with a learner. etcd forwards
// the request to its leader.
Task<Result<std::string>> EtcdMembers::post(std::vector<std::string> origins, std::string target, std::string body,
                                            BootTime deadline) {
  auto tls = net::TlsContext::client(tls_);
  if (!tls) co_return std::unexpected(tls.error());
  Error last{Errc::unavailable, "no etcd member is known"};
  for (const std::string& origin : origins) {
    auto url = net::parse_url(origin + target);
    if (!url) co_return std::unexpected(url.error());
    const BootTime until = std::min(deadline, loop_.after(5s));
    net::HttpConnection connection(loop_, *url, *tls);
    const BootTime connect_until = origins.size() == 1 ? until : std::min(until, loop_.after(1s));
    if (auto open = co_await connection.connect(connect_until); !open) {
      last = std::move(open.error());
      continue;
    }
    net::Request request;
    request.method = "POST";
    request.target = target;
    request.headers = {{"Content-Type", "application/json"}};
    request.body = body;
    auto answer = co_await connection.request(std::move(request), until);
    if (!answer) {
      last = std::move(answer.error());
      continue;
    }
    if (answer->status == 200) co_return std::move(answer->body);
    // Another member's error is more informative than a learner's refusal.
    if (origin != origins.front() && answer->body.find("not supported for learner") != std::string::npos) continue;
    auto said = wire::parse_json_value(answer->body);
    last = {Errc::unavailable,
            fmt::format("{} returned an error: {}", origin, said ? said->text("error", answer->body) : answer->body)};
  }
  co_return std::unexpected(std::move(last));
}

Task<Result<std::vector<EtcdMember>>> EtcdMembers::list(BootTime deadline) {
  auto answer = co_await post(urls_, "/v3/cluster/member/list", "{}", deadline);
  if (!answer) co_return std::unexpected(answer.error());
  co_return wire::etcd::parse_members(*answer);
}

Task<Result<std::vector<EtcdMember>>> EtcdMembers::add_learner(std::string peer_url, BootTime deadline) {
  wire::JsonValue body, urls;
  body.set("peerURLs", urls.add(std::move(peer_url))).set("isLearner", true);
  auto answer =
      co_await post(urls_, "/v3/cluster/member/add", wire::format_json_value(body, JsonStyle::compact), deadline);
  if (!answer) co_return std::unexpected(answer.error());
  co_return wire::etcd::parse_members(*answer);
}

// etcd checks only the log position, so it would promote a learner that has just failed and could lose its quorum.
Task<Result<void>> EtcdMembers::promote(uint64_t id, BootTime deadline) {
  const auto members = co_await list(deadline);
  if (!members) co_return std::unexpected(members.error());
  const auto learner = std::ranges::find(*members, id, &EtcdMember::id);
  if (learner == members->end() || learner->peer_urls.empty())
    co_return fail(Errc::unavailable, "the learner is no longer an etcd member");
  if (!learner->learner) co_return Result<void>{};  // the response to an earlier attempt was lost
  const std::string url = learner->peer_urls.front();
  const BootTime limit = std::min(deadline, loop_.after(2s));
  const EtcdProbe seen = co_await probe(url, limit);
  if (seen.id != id || !seen.has_leader) {
    co_return fail(Errc::unavailable, fmt::format("the etcd learner {} is unavailable and cannot be promoted (on that "
                                                  "server: sudo pgdba node start --cluster {})",
                                                  learner->name.empty() ? url : learner->name, cluster_));
  }
  auto answer = co_await post(urls_, "/v3/cluster/member/promote", name_member(id), deadline);
  if (!answer) co_return std::unexpected(answer.error());
  co_return Result<void>{};
}

Task<Result<void>> EtcdMembers::remove(uint64_t id, BootTime deadline) {
  auto answer = co_await post(urls_, "/v3/cluster/member/remove", name_member(id), deadline);
  if (!answer) co_return std::unexpected(answer.error());
  co_return Result<void>{};
}

Task<Result<void>> EtcdMembers::update(uint64_t id, std::string peer_url, BootTime deadline) {
  const std::string body = fmt::format(R"({{"ID":"{}","peerURLs":["{}"]}})", id, peer_url);
  auto answer = co_await post(urls_, "/v3/cluster/member/update", body, deadline);
  if (!answer) co_return std::unexpected(answer.error());
  co_return Result<void>{};
}

Task<Result<void>> EtcdMembers::transfer_leadership(uint64_t id, BootTime deadline) {
  const std::string body = fmt::format(R"({{"targetID":"{}"}})", id);
  const auto answer = co_await post(urls_, "/v3/maintenance/transfer-leadership", body, deadline);
  co_return answer.transform([](const std::string&) {});
}

Task<Result<std::vector<Server>>> EtcdMembers::servers(BootTime deadline) {
  const std::string body = wire::etcd::format_range(servers_prefix(cluster_), true, false);
  const auto answer = co_await post(urls_, "/v3/kv/range", body, deadline);
  co_return answer.and_then(wire::etcd::parse_range).and_then(parse_servers);
}

Task<Result<wire::JsonValue>> EtcdMembers::data_state(std::string address, BootTime deadline) {
  const std::vector<std::string> origin(1, https(address, kJoinPort));
  const auto answer = co_await post(origin, "/etcd-data", "{}", deadline);
  co_return answer.and_then(wire::parse_json_value);
}

Task<Result<wire::JsonValue>> EtcdMembers::log_summary(std::string address, uint64_t first, uint64_t last,
                                                       BootTime deadline) {
  const std::vector<std::string> origin(1, https(address, kJoinPort));
  const std::string body = fmt::format(R"({{"first":{},"last":{}}})", first, last);
  const auto answer = co_await post(origin, "/etcd-log", body, deadline);
  co_return answer.and_then(wire::parse_json_value);
}

Task<Result<uint64_t>> EtcdMembers::commit_index(BootTime deadline) {
  const auto quorum_read = co_await servers(deadline);
  if (!quorum_read) co_return std::unexpected(quorum_read.error());
  const auto answer = co_await post(urls_, wire::etcd::kStatusPath, "{}", deadline);
  const auto status = answer.and_then(wire::parse_json_value);
  if (!status) co_return std::unexpected(status.error());
  const auto index = parse_int(status->text("raftIndex"));
  if (!index) co_return fail(Errc::unavailable, "etcd did not report its commit index");
  co_return static_cast<uint64_t>(*index);
}

Task<bool> EtcdMembers::healthy(std::string address, BootTime deadline) {
  const std::vector<std::string> origin(1, https(address, kEtcdPort));
  auto answer = co_await post(origin, wire::etcd::kStatusPath, "{}", deadline);
  const auto status = answer.and_then(wire::etcd::parse_status);
  co_return status && status->leader != 0;
}

Task<EtcdProbe> EtcdMembers::probe(std::string peer_url, BootTime deadline) {
  const std::vector<std::string> origin(1, fmt::format("{}:{}", peer_url.substr(0, peer_url.rfind(':')), kEtcdPort));
  EtcdProbe out;
  const auto answer = co_await post(origin, wire::etcd::kStatusPath, "{}", deadline);
  if (!answer) co_return out;
  const auto status = wire::etcd::parse_status(*answer);
  if (!status) co_return out;
  out.id = status->header.member_id;
  out.has_leader = status->leader != 0;
  out.leads = status->leader == out.id;
  const auto listed = co_await post(origin, "/v3/cluster/member/list", "{}", deadline);
  if (listed) out.members = wire::etcd::parse_members(*listed).value_or(std::vector<EtcdMember>());
  co_return out;
}

}  // namespace pgdba::deploy
