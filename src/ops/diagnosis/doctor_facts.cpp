#include "ops/diagnosis/doctor_facts.h"

#include <fmt/format.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

#include <algorithm>
#include <set>

#include "base/text.h"
#include "doctor/checks.h"
#include "doctor/tables.h"
#include "ops/diagnosis/doctor_remedies.h"
#include "os/packages.h"
#include "wire/health.h"

namespace pgdba::ops {

namespace {

using doctor::Fact;
using doctor::Facts;

using model::Condition;

// Without a leader, the next step is `recover`. That cannot help, and can discard writes, while etcd is unusable or a
// setting keeps the members from starting.
bool recovery_can_help(const Sight& status) {
  return !wire::etcd_prevents_recovery(status) && std::ranges::none_of(status.members, [](const MemberSight& member) {
    return member.status && member.status->pgdba && member.status->pgdba->bad_setting &&
           !member.status->pgdba->failure.empty();
  });
}

std::string quorum_remedy(const deploy::FullSight& full, const Condition& lost, const Commands& commands) {
  if (std::string remedy = lost.field("remedy"); !remedy.empty()) return remedy;
  if (!full.machine || !lost.field("doubt").empty()) return commands.look_at_etcd();
  const auto& etcd = full.machine->etcd;
  const auto frozen = std::ranges::find(etcd, "frozen", &deploy::EtcdSight::state);
  const bool all_run = !etcd.empty() && std::ranges::all_of(etcd, [](const deploy::EtcdSight& member) {
    return member.state == "running";
  });
  const std::string verb = frozen != etcd.end()      ? "thaw " + frozen->name
                           : all_run                 ? "logs " + etcd.front().name
                           : full.sight.answers == 0 ? "up"
                                                     : "start";
  return "pgdba " + verb + commands.flag();
}

void add_problem_fact(const Sight& status, const Condition& problem, Fact fact, Facts& facts) {
  if (problem.is("no_leader") && status.answers == 0) {  // then it is unknown whether there is one
    fact.set("code", "").set("text", "no member is reachable");
  } else if (problem.is("no_leader") && !recovery_can_help(status)) {
    return;
  }
  fact.set("part", problem.member).set("state", problem.field("state"));
  const MemberSight* member = status.find(problem.member);
  if (member != nullptr && problem.is_any_of({"member_down", "not_streaming", "leader_not_primary",
                                              "standby_leader_down", "unusable_setting"}))
    add_remedy(status, *member, fact);
  if (problem.is("supervisor_down")) fact.set("logs", "pgdba up" + fact.text("flag"));
  if (const std::string remedy = problem.field("remedy"); !remedy.empty() && problem.field("reporters").empty())
    fact.set("remedy", remedy);
  facts[doctor::kProblems].push_back(std::move(fact));
}

void add_warning_fact(const Condition& warning, Fact fact, Facts& facts) {
  const std::string subject =
      warning.field("slot") + warning.field("file") + warning.field("setting") + warning.field("subscription");
  fact.set("subject", subject.empty() ? warning.code : subject);
  if (warning.is("setting_rejected") && !subject.empty()) {
    fact.set("removal", fmt::format("postgresql.parameters.{}=null", subject));
    fact.set("logs", doctor::fill("pgdba cluster config set {removal:shell}{flag}", fact));
  }
  facts[doctor::kWarnings].push_back(std::move(fact));
}

}  // namespace

Commands::Commands(const Deployment& deployment, const Sight& cluster,
                   const std::vector<deploy::ConnectionInfo>& connections)
    : deployment_(deployment), cluster_(cluster), connections_(connections), flag_(deployment.target().flag()) {
  if (deployment.target().name.empty()) flag_ = " --patroni-url " + join(deployment.target().endpoints(), ",");
}

doctor::Fact Commands::row(const std::string& part) const {
  Fact out(part);
  const deploy::Hints hints = deployment_.hints(part);
  out.set("flag", flag_).set("start", hints.start);
  const os::Distribution& system = os::Distribution::local();
  out.set("find_newer_etcd", system.find_newer_etcd()).set("update_postgres", system.update_postgres());
  out.set("list_postgres_versions", system.list_postgres_versions());
  out.set("logs", part.empty() ? deployment_.hints(cluster_.leader.value_or("")).logs : hints.logs);
  auto connection = std::ranges::find(connections_, part, &deploy::ConnectionInfo::member);
  if (connection != connections_.end()) out.set("psql", connection->psql);
  if (const MemberSight* member = cluster_.find(part)) {
    if (!hints.data_dir.empty()) out.set("data_dir", hints.data_dir);
    out.set("neighbours", static_cast<double>(std::ranges::count(cluster_.members, member->host, &MemberSight::host)));
  }
  return out;
}

std::string Commands::connect_through_pooler() const {
  const std::string url = deployment_.urls(cluster_).pooler.libpq;
  return url.empty() ? "connect the consumer to a pgdba pooler" : url + "   (with the consumer's role and database)";
}

void condition_facts(const deploy::FullSight& full, const Commands& commands, Facts& facts) {
  for (const Condition& condition : full.sight.conditions) {
    if (condition.fields.contains("finding") || condition.is("paused")) continue;  // a check has found it
    Fact fact = commands.row(condition.member).set("code", condition.code).set("text", condition.text);
    if (condition.is("etcd_no_quorum")) {
      facts[doctor::kQuorum].push_back(fact.set("fix", quorum_remedy(full, condition, commands)));
    } else if (wire::is_about_etcd_storage(condition)) {
      facts[doctor::kEtcd].push_back(std::move(fact));
    } else if (condition.is_any_of({"commits_waiting", "replica_stalled", "no_sync_standby"})) {
      facts[doctor::kFlow].push_back(std::move(fact));
    } else if (condition.degrades()) {
      add_problem_fact(full.sight, condition, std::move(fact), facts);
    } else {
      if (condition.is("direct_consumer")) fact.set("logs", commands.connect_through_pooler());
      add_warning_fact(condition, std::move(fact), facts);
    }
  }
}

void disk_facts(const deploy::LocalFiles& files, const Commands& commands, Facts& facts) {
  std::set<dev_t> seen;
  for (const auto& [member, directory] : files.disks) {
    struct stat info{};
    struct statvfs disk{};
    if (::stat(directory.c_str(), &info) != 0 || !seen.insert(info.st_dev).second ||
        ::statvfs(directory.c_str(), &disk) != 0)
      continue;
    const double unit = static_cast<double>(disk.f_frsize);
    Fact fact = commands.row(member);
    fact.set("place", directory)
        .set("free", unit * static_cast<double>(disk.f_bavail))
        .set("total", unit * static_cast<double>(disk.f_blocks));
    facts[doctor::kDisks].push_back(std::move(fact));
  }
}

void certificate_facts(const std::vector<deploy::CertificateExpiry>& certificates, WallTime now,
                       const Commands& commands, Facts& facts) {
  for (const auto& [member, expiry] : certificates) {
    if (!expiry) continue;
    const double days = std::chrono::duration<double>(*expiry - now).count() / 86400;
    facts[doctor::kCertificates].push_back(
        commands.row(member).set("whose", member.empty() ? "authority" : "server").set("days", days));
  }
}

// Compares with the median, because the local clock may be the wrong one.
void clock_facts(const std::vector<deploy::ConnectionInfo>& connections, const std::vector<Told>& told,
                 const Commands& commands, Facts& facts) {
  std::vector<double> all = {0};
  for (const Told& one : told) {
    if (one.ahead) all.push_back(*one.ahead);
  }
  std::ranges::sort(all);
  const double middle = all[all.size() / 2];
  for (size_t i = 0; i < connections.size(); ++i) {
    if (told[i].ahead)
      facts[doctor::kClocks].push_back(commands.row(connections[i].member).set("ahead", *told[i].ahead - middle));
  }
}

void answer_facts(const std::string& query, const deploy::ConnectionInfo& connection, const net::Rows& rows,
                  const Commands& commands, Facts& facts) {
  auto& table = facts[query];
  for (size_t row = 0; row < rows.size(); ++row) {
    Fact fact = commands.row(connection.member);
    for (size_t column = 0; column < rows.columns().size(); ++column) {
      if (auto text = rows.text(row, column)) fact.set(rows.columns()[column], std::string(*text));
    }
    table.push_back(std::move(fact));
  }
}

}  // namespace pgdba::ops
