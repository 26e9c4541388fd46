#include "deploy/server/etcd/etcd_check.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <map>

#include "base/text.h"
#include "deploy/server/etcd/etcd_files.h"
#include "deploy/server/etcd/etcd_members.h"
#include "deploy/server/node_common.h"
#include "deploy/wait.h"
#include "os/files.h"
#include "wire/health.h"

namespace pgdba::deploy {

namespace {

using EtcdProbes = std::map<std::string, EtcdProbe>;  // by peer URL

Task<void> store_etcd_probe(EtcdMembers& etcd, std::string peer_url, BootTime deadline, EtcdProbe& out) {
  out = co_await etcd.probe(std::move(peer_url), deadline);
}

// Queries, in parallel, the members that are not in `probes` yet.
void add_etcd_probes(net::Loop& loop, EtcdMembers& etcd, const std::vector<std::string>& peer_urls, Duration timeout,
                     EtcdProbes& probes) {
  const BootTime deadline = loop.after(timeout);
  std::vector<Task<void>> tasks;
  for (const std::string& url : peer_urls) {
    if (!probes.contains(url)) tasks.push_back(store_etcd_probe(etcd, url, deadline, probes[url]));
  }
  if (!tasks.empty()) loop.run_blocking(loop.all(std::move(tasks)), deadline + 100ms);
}

// The list of a member without a leader can be outdated, and a member that lost its data may list only itself.
std::vector<EtcdMember> current_etcd_membership(const EtcdProbes& probes) {
  EtcdProbe best;
  for (const auto& [url, probe] : probes) {
    if (!probe.members.empty() &&
        std::pair(probe.has_leader, probe.members.size()) > std::pair(best.has_leader, best.members.size()))
      best = probe;
  }
  std::erase_if(best.members, [](const EtcdMember& member) { return member.peer_urls.empty(); });
  std::ranges::sort(best.members, {}, &EtcdMember::name);
  return best.members;
}

const char* etcd_member_state(const EtcdMember& member, const EtcdProbe& probe, size_t cluster_size) {
  if (probe.id == 0) return "not responding";
  if (probe.id != member.id || (probe.members.size() == 1 && cluster_size > 1)) return "in another cluster";
  return probe.has_leader ? "ok" : "without a leader";
}

std::string etcd_remedy(const model::Condition& problem, const std::string& cluster) {
  if (problem.is("etcd_member_down")) {
    return fmt::format(
        "sudo pgdba logs --name {0} etcd   (on {1}; if it is stopped: sudo pgdba node start --cluster {0})", cluster,
        problem.member);
  }
  return fmt::format(
      "sudo pgdba node start --cluster {0}   (on each server that is down; if most servers have lost "
      "their etcd data: sudo pgdba node rebuild-etcd --cluster {0})",
      cluster);
}

EtcdQuorum query_etcd_members(net::Loop& loop, const NodeFile& node, Duration timeout) {
  EtcdMembers etcd(loop, node);
  EtcdProbes probes;
  std::vector<std::string> urls;
  for (const Server& server : node.servers) {
    if (server.etcd) urls.push_back(etcd_peer_url(server));
  }
  add_etcd_probes(loop, etcd, urls, timeout, probes);
  const auto members = current_etcd_membership(probes);
  for (const EtcdMember& member : members) urls.push_back(member.peer_urls.front());
  add_etcd_probes(loop, etcd, urls, timeout, probes);

  EtcdQuorum out;
  std::vector<wire::EtcdMemberState> states;
  int voters = 0;
  int healthy_voters = 0;
  if (const auto good = check_own_address(node); !good)
    out.problems.push_back(model::condition("address_changed", good.error().text).with("remedy", good.error().next));
  for (const EtcdMember& member : members) {
    const std::string& url = member.peer_urls.front();
    const auto server = std::ranges::find(node.servers, url, etcd_peer_url);
    const std::string& own_name = member.name.empty() ? url : member.name;
    const EtcdQuorum::Member seen{server != node.servers.end() ? server->name : own_name, !member.learner,
                                  etcd_member_state(member, probes[url], members.size())};
    out.members.push_back(seen);
    if (seen.voter) ++voters;
    if (seen.voter && seen.healthy()) ++healthy_voters;
    const bool joining = member.learner && member.name.empty();  // a member has no name before its first start
    if (!joining) states.push_back({seen.name, seen.healthy() ? "" : seen.state, seen.voter});
  }
  if (const int spare = healthy_voters - (voters / 2 + 1); spare >= 0) out.failures_tolerated = spare;
  for (const model::Condition& problem : wire::etcd_conditions(states, ", or this server cannot reach it"))
    out.problems.push_back(problem.with("remedy", etcd_remedy(problem, node.cluster)));
  return out;
}

// With an even number of servers, one is a learner by design.
std::optional<model::Condition> missing_etcd_voters(const NodeFile& node, const EtcdQuorum& quorum) {
  const auto servers = std::ranges::count_if(node.servers, &Server::etcd);
  const auto expected = servers % 2 == 0 ? servers - 1 : servers;
  const auto voters = std::ranges::count_if(quorum.members, &EtcdQuorum::Member::voter);
  if (quorum.members.empty() || voters >= expected) return std::nullopt;
  std::vector<std::string> names;
  for (const Server& server : node.servers) {
    const auto member = std::ranges::find(quorum.members, server.name, &EtcdQuorum::Member::name);
    if (server.etcd && (member == quorum.members.end() || !member->voter)) names.push_back(server.name);
  }
  return model::condition("etcd_voters_missing", std::to_string(voters), std::to_string(expected), join(names, ", "))
      .with("remedy",
            fmt::format("sudo pgdba node start --cluster {}   (on each of these servers, or rerun an unfinished join)",
                        node.cluster));
}

}  // namespace

EtcdQuorum check_etcd_quorum(Context& context, NodeFile node, Duration timeout) {
  EtcdQuorum out;
  if (node.self.role == Role::pooler) {
    out.unchecked = "etcd was not checked: a pooler host has no access to it";
    return out;
  }
  if (const auto key = os::read_file(node.key()); !key) {
    out.unchecked = "etcd was not checked: " + (::getuid() == 0 ? key.error().text : "run the same command with sudo");
    if (::getuid() == 0)
      out.problems.push_back(
          model::condition("etcd_not_checked", key.error().text).with("remedy", "sudo ls -l " + node.directory()));
    return out;
  }
  const Wait wait(context.loop.after(timeout), 250ms);
  for (int round = 1;; ++round) {
    out = query_etcd_members(context.loop, node, timeout);
    // The local list still contains a server that has just left.
    if (out.failures_tolerated && missing_etcd_voters(node, out)) node.servers = newest_servers(context, node);
    if (auto missing = missing_etcd_voters(node, out)) out.problems.push_back(std::move(*missing));
    // If no member responded, this machine may have stalled, so one round does not decide.
    if (out.problems.empty() || (wait.expired() && (round > 1 || !out.members.empty()))) return out;
    wait.sleep();
  }
}

}  // namespace pgdba::deploy
