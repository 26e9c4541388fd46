#include "client/observe.h"

#include <algorithm>

#include "wire/cluster_json.h"

namespace pgdba::client {

using wire::ClusterReport;
using wire::MemberReport;
using wire::NodeStatus;

std::string member_name(const std::string& origin, const NodeStatus& status, const ClusterReport* report) {
  if (!status.name.empty() || !report) return status.name;
  auto here = net::parse_url(origin);
  std::vector<std::string> same_port;
  for (const MemberReport& member : report->members) {
    auto published = net::parse_url(member.api_url);
    if (!here || !published) continue;
    if (published->origin() == here->origin()) return member.name;
    if (published->port == here->port) same_port.push_back(member.name);
  }
  if (same_port.size() == 1) return same_port.front();
  const MemberReport* leader = report->leader();
  return leader && status.role == model::Role::primary ? leader->name : std::string();
}

Sight compose(const std::vector<Registered::Member>& expected, const std::vector<MemberAnswers>& answers, WallTime now) {
  std::vector<MemberAnswers> named = answers;
  const ClusterReport* report = wire::best_report(answers);
  for (MemberAnswers& answer : named) {
    if (answer.status && answer.status->name.empty() && answer.asked.name.empty()) answer.asked.name = member_name(answer.asked.endpoint, *answer.status, report);
  }
  return wire::compose_sight(expected, named, now);
}

Sight observe(Rest& rest, const Target& target, Duration patience) {
  static constexpr std::string_view kPaths[] = {"/patroni", "/cluster", "/history"};
  std::vector<Call> calls;
  std::vector<MemberAnswers> answers;
  for (const auto& member : target.members) {
    if (member.endpoint.empty()) continue;
    answers.push_back({.asked = member, .status = {}, .report = {}, .history = {}, .problem = {}});
    for (std::string_view path : kPaths) calls.push_back({.url = member.endpoint + std::string(path)});
  }
  BootTime began = rest.loop().now();
  auto results = rest.calls(calls, patience);
  for (size_t i = 0; i < answers.size(); ++i) {
    auto body = [&](size_t path) -> const std::string* {
      const auto& result = results[i * 3 + path];
      return result && result->status == 200 ? &result->body : nullptr;
    };
    if (!results[i * 3]) answers[i].problem = results[i * 3].error().text;
    if (const std::string* text = body(0)) {
      if (auto status = wire::parse_status_answer(*text)) answers[i].status = std::move(*status);
    }
    if (const std::string* text = body(1)) {
      if (auto report = wire::parse_cluster_answer(*text)) answers[i].report = std::move(*report);
    }
    if (const std::string* text = body(2)) {
      if (auto history = wire::parse_history(*text)) answers[i].history = std::move(*history);
    }
  }
  Sight out = compose(target.members, answers, rest.loop().wall_now());
  out.measured_at = began;
  if (out.scope.empty()) out.scope = target.scope;
  return out;
}

Duration default_patience(const Target& target) {
  auto all = target.endpoints();
  bool here = std::ranges::all_of(all, [](const std::string& url) {
    return url.find("://127.0.0.1:") != std::string::npos || url.find("://localhost:") != std::string::npos ||
           url.find("://[::1]:") != std::string::npos;
  });
  return here ? 400ms : 2s;
}

std::string best_endpoint(const Sight& sight) {
  const MemberSight* leader = sight.leader_sight();
  if (leader && leader->status) return leader->endpoint;
  for (const MemberSight& member : sight.members) {
    if (member.status) return member.endpoint;
  }
  return {};
}

bool leads_or_is_primary(const Sight& status, const std::string& name) {
  const MemberSight* member = status.find(name);
  return status.leader == name || (member != nullptr && member->status && member->status->primary);
}

}  // namespace pgdba::client
