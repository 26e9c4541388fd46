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
#include "wire/backup_plan.h"
#include "wire/config_json.h"
#include "wire/flow_problems.h"
#include "wire/strict_default.h"

namespace pgdba::ops {

namespace {

using doctor::Fact;
using doctor::Facts;

// The part that a sentence of `status` begins with, and how that is.
std::pair<std::string, std::string> part_of(const deploy::FullSight& full, const std::string& text) {
  for (const MemberSight& member : full.sight.members) {
    if (text.starts_with(member.name + " ")) return {member.name, member.state};
    if (text.starts_with(fmt::format("the leader {} ", member.name))) return {member.name, ""};
  }
  if (!full.machine) return {};
  for (const deploy::EtcdSight& member : full.machine->etcd) {
    if (text.starts_with(member.name + " ")) return {member.name, member.state};
  }
  const bool pooler = full.machine->pooler && text.starts_with("the pooler ");
  return pooler ? std::pair(full.machine->pooler->name, full.machine->pooler->state)
                : std::pair<std::string, std::string>();
}

void problem_facts(const deploy::FullSight& full, const std::string& reason, const Commands& commands, Facts& facts) {
  std::vector<std::string> texts = full.sight.problems;
  if (!reason.empty()) texts.push_back(reason);
  // In that case it is unknown whether there is a leader.
  if (full.sight.answers == 0)
    std::ranges::replace(texts, std::string("no leader"), std::string("no member is reachable"));
  for (const std::string& text : texts) {
    if (full.machine && std::ranges::find(full.machine->etcd_problems, text) != full.machine->etcd_problems.end())
      continue;
    if (std::ranges::count(full.sight.flow_problems, text, &wire::FlowProblem::text) > 0) continue;
    const auto [part, state] = part_of(full, text);
    Fact fact = commands.row(part).set("text", text).set("part", part).set("state", state);
    if (const MemberSight* member = full.sight.find(part)) add_remedy(full.sight, *member, fact);
    if (text.starts_with("the supervisor ")) fact.set("logs", "pgdba up" + commands.flag());
    if (text.starts_with("the pooler on ")) fact.set("logs", "sudo pgdba logs pooler" + commands.flag());
    if (full.quorum) {
      const auto found = std::ranges::find(full.quorum->problems, text, &deploy::EtcdQuorum::Problem::text);
      if (found != full.quorum->problems.end()) fact.set("remedy", found->remedy);
    }
    facts[doctor::kProblems].push_back(std::move(fact));
  }
  // `recover` cannot help, and may discard writes, while a setting keeps the members from starting.
  const auto cannot_start = [](const MemberSight& member) {
    return member.status && member.status->pgdba && member.status->pgdba->bad_setting &&
           !member.status->pgdba->failure.empty();
  };
  if (std::ranges::any_of(full.sight.members, cannot_start))
    std::erase_if(facts[doctor::kProblems], [](const Fact& problem) { return problem.is("text", "no leader"); });
}

void flow_facts(const Sight& cluster, const Commands& commands, Facts& facts) {
  using Kind = wire::FlowProblem::Kind;
  for (const wire::FlowProblem& problem : cluster.flow_problems) {
    const char* kind = problem.kind == Kind::stalled ? "stalled" : problem.kind == Kind::commits ? "commits" : "sync";
    facts[doctor::kFlow].push_back(commands.row(problem.member).set("text", problem.text).set("kind", kind));
  }
}

// All members report the same about etcd, and the etcd members of `up` have just been queried directly.
void warning_facts(const deploy::FullSight& full, const Commands& commands, Facts& facts) {
  std::set<std::string> etcd;
  const bool asked = full.machine && std::ranges::any_of(full.machine->etcd, [](const deploy::EtcdSight& member) {
                       return member.healthy && !member.client_url.empty();
                     });
  for (const std::string& text : full.sight.warnings) {
    const auto reported = [&](const MemberSight& member) { return text.starts_with(member.name + ": "); };
    if (std::ranges::none_of(full.sight.members, reported))
      facts[doctor::kWarnings].push_back(commands.row("").set("text", text));
  }
  for (const MemberSight& member : full.sight.members) {
    if (!member.status || !member.status->pgdba) continue;
    for (const std::string& text : member.status->pgdba->warnings) {
      if (!text.starts_with("etcd ")) {
        Fact fact = commands.row(member.name).set("text", text);
        const std::vector<std::string> words = split(text, ' ');
        if (text.starts_with("parameter ") && text.find(" was left out: ") != std::string::npos) {
          fact.set("removal", fmt::format("postgresql.parameters.{}=null", words[1]));
          fact.set("logs", doctor::fill("pgdba cluster config set {removal:shell}{flag}", fact));
        }
        facts[doctor::kWarnings].push_back(std::move(fact));
      } else if (!asked) {
        etcd.insert(text);
      }
    }
  }
  if (full.machine) {
    etcd.insert(full.machine->etcd_problems.begin(), full.machine->etcd_problems.end());
    etcd.insert(full.machine->etcd_notes.begin(), full.machine->etcd_notes.end());
  }
  for (const std::string& text : etcd) facts[doctor::kEtcd].push_back(commands.row("").set("text", text));
}

std::string waits_for(const wire::NodeStatus& status) {
  std::vector<std::string> out;
  for (const auto& [name, change] : status.pending_restart_reason)
    out.push_back(fmt::format("{} (currently {}, pending {})", name, change.old_value, change.new_value));
  return !status.pending_restart ? "" : out.empty() ? "names not reported" : join(out, ", ");
}

void member_facts(const Sight& cluster, const Commands& commands, Facts& facts) {
  for (const MemberSight& member : cluster.members) {
    Fact fact = commands.row(member.name);
    if (member.status) fact.set("waits_for", waits_for(*member.status));
    if (member.lag_bytes) fact.set("lag_bytes", static_cast<double>(*member.lag_bytes));
    if (member.lag_seconds) fact.set("lag_seconds", *member.lag_seconds);
    facts[doctor::kMembers].push_back(std::move(fact));
  }
}

// "a 15.18, b 15.19"; empty where all have the same.
std::string differing(const std::vector<std::pair<std::string, std::string>>& versions) {
  std::set<std::string> different;
  std::vector<std::string> out;
  for (const auto& [member, version] : versions) {
    different.insert(version);
    out.push_back(member + " " + version);
  }
  return different.size() > 1 ? join(out, ", ") : "";
}

// The leader itself reports failures of backups.
void backup_facts(const Sight& cluster, const std::string& config, const Commands& commands, Facts& facts) {
  const auto json = wire::parse_json_value(config);
  if (!json || !cluster.leader_answers || !cluster.leader_sight()->status->pgdba) return;
  const wire::JsonValue& parameters = (*json)["postgresql"]["parameters"];
  Fact fact = commands.row("");
  fact.set("archives", parameters.text("archive_command", "true") != "true" || !parameters["archive_library"].is_null()
                           ? "t"
                           : "f");
  const auto plan = wire::parse_backup_plan((*json)[wire::kBackupKey]);
  const auto figures = wire::parse_json_value(cluster.leader_sight()->status->pgdba->backup);
  const bool surveyed = plan && figures && !(*figures)["bytes"].is_null();
  if (plan && plan->enabled)
    fact.set("completed", !surveyed ? "unknown" : (*figures)["newest_backup"].is_null() ? "f" : "t");
  if (surveyed && !fact.is("completed", "f")) {
    const int64_t newest = figures->integer("newest_backup");
    fact.set("age", static_cast<double>(wire::epoch_seconds(os::wall_now()) - newest))
        .set("drilled", (*figures)["drill"].is_null() ? "f" : "t");
    fact.set("too_old", 2 * static_cast<double>(std::max<std::chrono::seconds>(plan->every, 24h).count()));
  }
  facts[doctor::kBackups].push_back(std::move(fact));
}

void cluster_facts(const Sight& cluster, const std::string& config, const Commands& commands, Facts& facts) {
  if (cluster.answers == 0) return;
  std::vector<std::pair<std::string, std::string>> programs, servers;
  for (const MemberSight& member : cluster.members) {
    if (!member.status) continue;
    const wire::NodeStatus& status = *member.status;
    programs.emplace_back(member.name, status.pgdba ? status.pgdba->version : "Patroni " + status.patroni_version);
    if (status.server_version)
      servers.emplace_back(member.name,
                           fmt::format("{}.{}", *status.server_version / 10000, *status.server_version % 10000));
  }
  Fact fact = commands.row("");
  fact.set("members", static_cast<double>(cluster.members.size())).set("paused", cluster.pause ? "t" : "f");
  fact.set("programs", differing(programs)).set("servers", differing(servers));
  if (cluster.standby_cluster()) return facts[doctor::kCluster].push_back(std::move(fact));  // no commits, no backups
  if (cluster.leader_answers && cluster.leader_sight()->flow() == nullptr && wire::has_sync_candidate(cluster))
    fact.set("in_sync", static_cast<double>(std::ranges::count_if(cluster.members, &MemberSight::in_sync)));
  if (auto read = wire::parse_dynamic_config(config)) {
    fact.set("mode", read->config.synchronous_mode == model::SyncMode::off ? "off" : "on");
    const auto runs_pgdba = [](const MemberSight& member) { return member.status && member.status->pgdba; };
    const wire::JsonValue stored = wire::parse_json_value(config).value_or(wire::JsonValue());
    if (std::ranges::all_of(cluster.members, runs_pgdba) && stored["synchronous_mode_strict"].is_null() &&
        stored[wire::kStrictKey]["default"].is_null())
      fact.set("strict", "unset");
    const auto is_remote = [&](const MemberSight& member) { return member.host != cluster.members.front().host; };
    if (std::ranges::all_of(cluster.members, runs_pgdba) && std::ranges::any_of(cluster.members, is_remote))
      fact.set("replica_lease", read->config.failure_timeout > Duration{} ? "on" : "off");
  }
  facts[doctor::kCluster].push_back(std::move(fact));
  backup_facts(cluster, config, commands, facts);
}

// `recover` must write to etcd, and may discard writes that would be available again once etcd is.
void remove_recovery_advice(Facts& facts) {
  std::erase_if(facts[doctor::kProblems], [](const Fact& problem) {
    return problem.is("text", "no leader") || problem.text("text").find("cluster recover") != std::string::npos;
  });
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

void status_facts(const deploy::FullSight& full, const std::string& config, const std::string& reason,
                  const Commands& commands, Facts& facts) {
  problem_facts(full, reason, commands, facts);
  flow_facts(full.sight, commands, facts);
  warning_facts(full, commands, facts);
  if (std::ranges::any_of(facts[doctor::kEtcd],
                          [](const Fact& row) { return row.text("text").starts_with("etcd is full"); }))
    remove_recovery_advice(facts);
  member_facts(full.sight, commands, facts);
  cluster_facts(full.sight, config, commands, facts);
}

void quorum_facts(const deploy::FullSight& full, WallTime now, const Commands& commands, Facts& facts) {
  const std::string lost = "etcd has no quorum";
  const Sight& cluster = full.sight;
  // If etcd cannot be queried directly, the members' reports are used. A lock that has just expired does not count,
  // because etcd reported that expiry.
  const auto deaf = [&](const MemberSight& member) {
    if (!member.status) return true;
    const auto heard = member.status->dcs_last_seen;
    return member.status->cluster_unlocked && heard &&
           now - WallTime(std::chrono::seconds(*heard)) > (member.status->pgdba ? 10s : 30s);
  };
  Fact fact = commands.row("");
  if (full.machine && std::ranges::find(cluster.problems, lost) != cluster.problems.end()) {
    const auto& etcd = full.machine->etcd;
    const auto frozen = std::ranges::find(etcd, "frozen", &deploy::EtcdSight::state);
    const bool all_run = !etcd.empty() && std::ranges::all_of(etcd, [](const deploy::EtcdSight& member) {
      return member.state == "running";
    });
    const std::string verb = frozen != etcd.end()   ? "thaw " + frozen->name
                             : all_run              ? "logs " + etcd.front().name
                             : cluster.answers == 0 ? "up"
                                                    : "start";
    fact.set("text", lost).set("fix", "pgdba " + verb + commands.flag());
  } else if (cluster.answers > 0 && std::ranges::all_of(cluster.members, deaf)) {
    fact.set("text", lost + ", or the responding members cannot reach it").set("fix", commands.look_at_etcd());
  } else {
    return;
  }
  facts[doctor::kQuorum].push_back(std::move(fact));
  std::erase_if(facts[doctor::kProblems], [&](const Fact& problem) { return problem.text("text").starts_with(lost); });
  remove_recovery_advice(facts);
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
