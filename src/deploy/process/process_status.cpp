// The state of the processes and etcd members of `pgdba up`.
#include <fmt/format.h>

#include <algorithm>

#include "dcs/health.h"
#include "deploy/common/etcd_tls.h"
#include "deploy/process/leftovers.h"
#include "deploy/process/machine.h"
#include "deploy/process/process_deployment.h"
#include "wire/etcd_json.h"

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
    // A clone writes that mark before it begins, in case it does not finish.
    if (member.status && member.state == "creating replica" && why.ends_with("was interrupted")) continue;
    for (std::string& problem : status.problems) {
      if (!why.empty() && problem == fmt::format("{} is {}", member.name, member.state)) problem += ": " + why;
    }
  }
}

void look_at_etcd(Rest& rest, MachineSight& machine, Duration timeout) {
  std::vector<client::Call> calls;
  std::vector<EtcdSight*> asked;
  for (EtcdSight& member : machine.etcd) {
    if (member.state != "running") continue;
    calls.push_back({.url = member.client_url + wire::etcd::kStatusPath, .method = "POST", .body = "{}"});
    asked.push_back(&member);
  }
  if (calls.empty()) return;
  const auto answers = rest.calls(calls, timeout);
  std::vector<dcs::MemberReport> reports;
  for (size_t i = 0; i < asked.size(); ++i) {
    const auto& answer = answers[i];
    const auto status =
        answer && answer->status == 200 ? wire::etcd::parse_status(answer->body) : fail(Errc::unavailable, "");
    asked[i]->healthy = status && status->leader != 0;
    asked[i]->leader = status && status->leader != 0 && status->leader == status->header.member_id;
    if (!status) continue;
    reports.push_back({asked[i]->name, asked[i]->client_url, status->version, status->header.revision, status->db_size,
                       status->db_quota, status->no_space()});
  }
  dcs::Findings findings = dcs::judge(reports);
  machine.etcd_problems = std::move(findings.problems);
  machine.etcd_notes = std::move(findings.notes);
}

}  // namespace

FullSight ProcessDeployment::status(Rest& rest, Duration timeout) const {
  FullSight out = query_members(rest, timeout, look_at_machine(Machine(cluster())));
  explain_clones(out.sight, cluster());
  Rest etcd(rest.loop(), {}, etcd_tls_context(cluster()));
  look_at_etcd(etcd, *out.machine, timeout);
  add_service_problems(out);
  if (cluster().secure_etcd && !cluster().etcd_is_protected())
    out.sight.problems.push_back(
        fmt::format("the conversion of etcd to TLS is incomplete (pgdba up --name {} completes it)", cluster().name));
  // The direct query replaces what the agents report about etcd.
  if (std::ranges::any_of(out.machine->etcd, &EtcdSight::healthy))
    std::erase_if(out.sight.warnings,
                  [](const std::string& text) { return text.find(": etcd ") != std::string::npos; });
  if (!out.machine->supervisor->pid)
    out.sight.problems.emplace_back("the supervisor is not running (pgdba up starts it again)");
  return out;
}

}  // namespace pgdba::deploy
