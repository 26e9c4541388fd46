#include "agent/health_monitor.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/ip/host_name.hpp>
#include <functional>
#include <utility>

#include "doctor/status_facts.h"
#include "os/durable.h"
#include "wire/health.h"
#include "wire/json_value.h"
#include "wire/own_metrics.h"

namespace pgdba::agent {

namespace {

constexpr Duration kHealthRound = 10s;
constexpr Duration kHealthRoundWhileWatched = 4s;  // a round costs each member of etcd a request
constexpr Duration kMemberResponse = 900ms;
constexpr Duration kLoopBehind = 50ms;
constexpr Duration kLongestDeferral = 5s;
constexpr Duration kMemberRemembered = 1h;  // without an inventory, a member that is absent for longer is dropped

const wire::JsonValue::List& entries(const wire::JsonValue& list) {
  static const wire::JsonValue::List kNone;
  return list.as_list() != nullptr ? *list.as_list() : kNone;
}

}  // namespace

HealthMonitor::HealthMonitor(net::Loop& loop, rest::Node& node, const std::string& settings_file)
    : loop_(loop),
      node_(node),
      profile_(conf::file_profile(os::read_data_file(settings_file).value_or(""))),
      directory_(os::folder_of(settings_file)),
      wake_(loop) {
  inventory_.poolers = profile_.generated && profile_.inventory.empty() ? 1 : 0;
}

// `pgdba up` lists `nodes` and has at most one pooler. On servers, all hosts except witnesses have one.
Task<void> HealthMonitor::read_inventory() {
  if (profile_.inventory.empty()) co_return;
  const std::function<std::string()> read = [path = fmt::format("{}/{}", directory_, profile_.inventory)] {
    return os::read_data_file(path).value_or("");
  };
  const auto file = wire::parse_json_value(co_await loop_.offload(read));
  if (!file) co_return;
  std::set<std::string> members;
  for (const wire::JsonValue& entry : entries((*file)[profile_.server_list ? "servers" : "nodes"])) {
    if (entry.text("role", "data") == "data") members.insert(entry.text("name"));
  }
  inventory_.poolers = profile_.server_list ? members.size() + entries((*file)["poolers"]).size()
                                            : static_cast<size_t>(file->integer("pooler_port") != 0);
  inventory_.members = std::move(members);
}

Task<void> HealthMonitor::run() {
  for (;;) {
    round_at_ = loop_.now();
    co_await read_inventory();
    etcd_ = co_await node_.look_at_etcd();
    (void)co_await poll();
    round_at_ = loop_.now();
    co_await wake_.wait_for(kHealthRound);
  }
}

void HealthMonitor::note_members(const model::ClusterView& view) {
  const BootTime now = loop_.now();
  for (const auto& [name, member] : view.members) known_[name] = {member.value.api_url, now};
  std::erase_if(known_, [&](const auto& entry) {
    const auto& [name, member] = entry;
    if (!inventory_.members) return now > member.last_seen + kMemberRemembered;
    return !inventory_.members->contains(name) && !view.members.contains(name);
  });
}

std::vector<wire::AskedMember> HealthMonitor::expected_members() const {
  std::map<std::string, std::string> urls{{node_.settings().name, ""}};
  for (const std::string& name : inventory_.members.value_or(std::set<std::string>())) urls.emplace(name, "");
  for (const auto& [name, member] : known_) urls[name] = member.api_url;
  std::vector<wire::AskedMember> out;
  out.reserve(urls.size());
  for (const auto& [name, url] : urls) out.push_back({name, url});
  return out;
}

Task<void> HealthMonitor::query_member(wire::MemberAnswers& answer) {
  if (answer.asked.endpoint.empty() || answer.asked.name == node_.settings().name) co_return;
  auto status = co_await node_.ask(answer.asked.endpoint, loop_.after(kMemberResponse));
  if (status) answer.status = std::move(*status);
}

// An empty list means that the request failed, which does not show a loss of quorum.
void HealthMonitor::add_etcd_conditions(wire::Sight& status) const {
  std::vector<wire::EtcdMemberState> members;
  for (const dcs::MemberHealth& member : etcd_) {
    const bool joining = member.name.empty();  // a member has no name before its first start
    if (!joining) members.push_back({member.name, member.answers.value_or(true) ? "" : "unavailable", member.voter});
  }
  if (!members.empty())
    status.conditions.append_range(wire::etcd_conditions(members, ", or this member cannot reach it"));
}

// As in `pgdba status` on a server, only the local pooler degrades the cluster.
void HealthMonitor::add_pooler_conditions(wire::Sight& status, const model::ClusterView& cluster) const {
  const bool can_register = !status.outdated && !model::has(status.conditions, "etcd_full");
  if (!can_register || cluster.poolers.size() >= inventory_.poolers) return;
  boost::system::error_code unknown;
  const std::string host = boost::asio::ip::host_name(unknown);
  const auto is_local = [&](const auto& pooler) { return pooler.first.substr(0, pooler.first.rfind('-')) == host; };
  if (std::ranges::any_of(cluster.poolers, is_local)) {
    status.conditions.push_back(model::condition("other_pooler_down", " on another server", "not running", ""));
  } else {
    const std::string place = profile_.server_list ? " on " + node_.settings().name : "";
    status.conditions.push_back(model::condition("pooler_down", place, "not running", "").about("pooler"));
  }
}

Task<wire::Sight> HealthMonitor::poll() {
  const BootTime latest_start = loop_.after(kLongestDeferral);
  while (node_.late() > kLoopBehind && loop_.now() < latest_start) co_await loop_.sleep_for(kLoopBehind);
  if (loop_.now() > round_at_ + kHealthRoundWhileWatched) wake_.notify();
  const std::vector<wire::AskedMember> expected = expected_members();
  std::vector<wire::MemberAnswers> answers(expected.size());
  std::vector<Task<void>> requests;
  for (size_t i = 0; i < expected.size(); ++i) {
    answers[i].asked = expected[i];
    requests.push_back(query_member(answers[i]));
  }
  co_await loop_.all(std::move(requests));

  const model::ClusterView* cluster = node_.cluster();
  for (wire::MemberAnswers& answer : answers) {
    if (answer.asked.name != node_.settings().name) continue;
    answer.status = node_.status();
    if (cluster == nullptr) continue;
    answer.report = wire::make_cluster_report(*cluster, node_.settings().scope);
    if (cluster->history) answer.history = cluster->history->value;
  }
  wire::Sight status = wire::compose_sight(expected, answers, node_.wall());
  status.outdated = !node_.cluster_fresh();
  add_etcd_conditions(status);
  if (cluster != nullptr) add_pooler_conditions(status, *cluster);
  const doctor::RowFor row = [](const std::string& member) { return doctor::Fact(member); };
  doctor::Facts facts;
  doctor::add_status_facts(status, cluster != nullptr ? cluster->config_json : "", node_.wall(), row, facts);
  doctor::add_reported_disks(status, row, facts);
  if (profile_.tls) doctor::add_reported_certificates(status, node_.wall(), facts);
  doctor::complete_conditions(status, facts, node_.wall());
  conditions_ = status.conditions;
  co_return status;
}

std::vector<wire::OwnMetric> HealthMonitor::metrics() const {
  std::map<std::pair<std::string, model::Severity>, int> counts;
  for (const model::Condition& condition : conditions_) {
    if (!condition.code.empty()) ++counts[{condition.code, condition.severity}];
  }
  std::vector<wire::OwnMetric> out;
  for (const auto& [key, count] : counts) {
    out.push_back(wire::valued(wire::own_metric("pgdba_condition"), std::to_string(count)));
    out.back().labels = {{"code", key.first}, {"severity", std::string(model::to_string(key.second))}};
  }
  return out;
}

}  // namespace pgdba::agent
