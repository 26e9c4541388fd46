// The state of the processes and etcd members of `pgdba up`.
#include <fmt/format.h>

#include <algorithm>

#include "dcs/health.h"
#include "deploy/common/etcd_tls.h"
#include "deploy/process/leftovers.h"
#include "deploy/process/machine.h"
#include "deploy/process/process_deployment.h"
#include "wire/etcd_json.h"
#include "wire/health.h"

namespace pgdba::deploy {

namespace {

std::string down_word(const ProcessReport& report) {
  if (report.want == Want::killed) return "killed";
  if (report.want == Want::stopped) return "stopped";
  return report.exits.last.empty() ? "down" : "crashed";
}

std::string state_of(const ProcessReport& report) {
  return report.frozen ? "frozen" : report.id ? "running" : down_word(report);
}

MachineSight look_at_machine(const Machine& machine) {
  MachineSight out;
  auto part = [](const ProcessReport& report, NodePids pids) {
    return MachineSight::Part{report.name, pids, state_of(report), report.exits.restarts, report.exits.last};
  };
  for (const auto& node : machine.cluster().nodes) {
    out.nodes.push_back(part(machine.report(node.name), machine.pids(node.name)));
    out.nodes.back().log_dir = machine.cluster().log_folder(node.name);
    out.nodes.back().data_dir = machine.cluster().data_dir(node.name);
  }
  for (const auto& member : machine.cluster().etcd) {
    auto report = machine.report(member.name);
    EtcdSight status{member.name, machine.cluster().client_url(member), {}, false, false, {}, report.exits.restarts};
    if (report.id) status.pid = report.id->pid;
    status.state = state_of(report);
    out.etcd.push_back(std::move(status));
  }
  if (machine.cluster().pooler_port != 0) {
    auto report = machine.report(kPooler);
    out.pooler = part(report, {report.id ? std::optional(report.id->pid) : std::nullopt, {}, {}});
  }
  out.pooler_port = machine.cluster().pooler_port;
  const auto id = machine.supervisor();
  out.supervisor = MachineSight::Supervisor{id ? std::optional(id->pid) : std::nullopt};
  out.manager = id ? fmt::format("supervisor: process {}", id->pid) : "supervisor: not running";
  return out;
}

// Without this, a clone that fails repeatedly is indistinguishable from a slow one.
void explain_clones(Sight& status, const ClusterFile& cluster) {
  for (const MemberSight& member : status.members) {
    const std::string why = why_unusable(cluster, member.name);
    if (why.empty()) continue;
    for (model::Condition& condition : status.conditions) {
      // While a clone runs, the agent's details describe it, and the mark was written in case it does not finish.
      if (condition.is("member_down") && condition.member == member.name && condition.field("details").empty() &&
          (!member.status || member.status->state != model::PgState::creating_replica))
        condition = model::condition("member_down", member.name, member.state, ": " + why);
    }
  }
}

model::Conditions look_at_etcd(Rest& rest, MachineSight& machine, Duration timeout) {
  std::vector<client::Call> calls;
  std::vector<EtcdSight*> asked;
  for (EtcdSight& member : machine.etcd) {
    if (member.state != "running") continue;
    calls.push_back({.url = member.client_url + wire::etcd::kStatusPath, .method = "POST", .body = "{}"});
    asked.push_back(&member);
  }
  if (calls.empty()) return {};
  const auto answers = rest.calls(calls, std::max<Duration>(timeout, client::kSlowMemberTimeout));
  std::vector<dcs::MemberReport> reports;
  for (size_t i = 0; i < asked.size(); ++i) {
    const auto& answer = answers[i];
    const auto status =
        answer && answer->status == 200 ? wire::etcd::parse_status(answer->body) : fail(Errc::unavailable, "");
    asked[i]->responds = status.has_value();
    asked[i]->healthy = status && status->leader != 0;
    asked[i]->leader = status && status->leader != 0 && status->leader == status->header.member_id;
    if (!status) continue;
    reports.push_back({asked[i]->name, asked[i]->client_url, status->version, status->header.revision, status->db_size,
                       status->db_quota, status->no_space()});
  }
  return dcs::judge(reports);
}

}  // namespace

FullSight ProcessDeployment::status(Rest& rest, Duration timeout) const {
  FullSight out = query_members(rest, timeout, look_at_machine(Machine(cluster())));
  explain_clones(out.sight, cluster());
  Rest etcd(rest.loop(), {}, etcd_tls_context(cluster()));
  const model::Conditions storage = look_at_etcd(etcd, *out.machine, timeout);
  add_service_problems(out);
  model::Conditions& conditions = out.sight.conditions;
  // The direct query replaces what the agents report about etcd.
  if (std::ranges::any_of(out.machine->etcd, &EtcdSight::healthy) || !storage.empty())
    std::erase_if(conditions, wire::is_about_etcd_storage);
  conditions.append_range(storage);
  if (cluster().secure_etcd && !cluster().etcd_is_protected())
    conditions.push_back(model::condition("etcd_tls_incomplete", cluster().name));
  if (!out.machine->supervisor->pid) conditions.push_back(model::condition("supervisor_down"));
  return out;
}

}  // namespace pgdba::deploy
