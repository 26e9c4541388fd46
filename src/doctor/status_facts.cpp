#include "doctor/status_facts.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <utility>
#include <vector>

#include "base/text.h"
#include "doctor/checks.h"
#include "doctor/tables.h"
#include "wire/backup_plan.h"
#include "wire/config_json.h"
#include "wire/flow_problems.h"
#include "wire/health.h"
#include "wire/strict_default.h"

namespace pgdba::doctor {

namespace {

using wire::MemberSight;
using wire::Sight;

std::string waits_for(const wire::NodeStatus& status) {
  std::vector<std::string> out;
  for (const auto& [name, change] : status.pending_restart_reason)
    out.push_back(fmt::format("{} (currently {}, pending {})", name, change.old_value, change.new_value));
  return !status.pending_restart ? "" : out.empty() ? "names not reported" : join(out, ", ");
}

void member_facts(const Sight& cluster, const RowFor& row, Facts& facts) {
  for (const MemberSight& member : cluster.members) {
    Fact fact = row(member.name);
    if (member.status) fact.set("waits_for", waits_for(*member.status));
    if (member.lag_bytes) fact.set("lag_bytes", static_cast<double>(*member.lag_bytes));
    if (member.lag_seconds) fact.set("lag_seconds", *member.lag_seconds);
    facts[kMembers].push_back(std::move(fact));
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
void backup_facts(const Sight& cluster, const std::string& config, WallTime now, const RowFor& row, Facts& facts) {
  const auto json = wire::parse_json_value(config);
  if (!json || !cluster.leader_answers || !cluster.leader_sight()->status->pgdba) return;
  const wire::JsonValue& parameters = (*json)["postgresql"]["parameters"];
  Fact fact = row("");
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
    fact.set("age", static_cast<double>(wire::epoch_seconds(now) - newest))
        .set("drilled", (*figures)["drill"].is_null() ? "f" : "t");
    fact.set("too_old", 2 * static_cast<double>(std::max<std::chrono::seconds>(plan->every, 24h).count()));
  }
  facts[kBackups].push_back(std::move(fact));
}

void cluster_facts(const Sight& cluster, const std::string& config, WallTime now, const RowFor& row, Facts& facts) {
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
  Fact fact = row("");
  fact.set("members", static_cast<double>(cluster.members.size())).set("paused", cluster.pause ? "t" : "f");
  fact.set("programs", differing(programs)).set("servers", differing(servers));
  if (cluster.standby_cluster()) return facts[kCluster].push_back(std::move(fact));  // no commits, no backups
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
  facts[kCluster].push_back(std::move(fact));
  backup_facts(cluster, config, now, row, facts);
}

}  // namespace

void add_status_facts(const Sight& status, const std::string& config, WallTime now, const RowFor& row, Facts& facts) {
  member_facts(status, row, facts);
  cluster_facts(status, config, now, row, facts);
}

void add_reported_disks(const Sight& status, const RowFor& row, Facts& facts) {
  for (const MemberSight& member : status.members) {
    if (!member.status || !member.status->pgdba) continue;
    for (const wire::Disk& disk : member.status->pgdba->disks) {
      Fact fact = row(member.name).set("place", disk.place);
      fact.set("free", static_cast<double>(disk.free)).set("total", static_cast<double>(disk.size));
      facts[kFarDisks].push_back(std::move(fact));
    }
  }
}

void add_reported_certificates(const Sight& status, WallTime now, Facts& facts) {
  const auto add = [&](const std::string& member, const char* whose, const std::optional<int64_t>& end) {
    if (!end) return;
    const double days = static_cast<double>(*end - wire::epoch_seconds(now)) / 86400;
    facts[kCertificates].push_back(Fact(member).set("whose", whose).set("days", days));
  };
  for (const MemberSight& member : status.members) {
    if (!member.status || !member.status->pgdba) continue;
    add(member.name, "server", member.status->pgdba->certificate_end);
    add("", "authority", member.status->pgdba->authority_end);
  }
}

void complete_conditions(Sight& status, const Facts& facts, WallTime now) {
  const model::Conditions found = conditions_from(facts);
  if (model::has(found, "disk_almost_full"))
    std::erase_if(status.conditions, [](const model::Condition& reported) { return reported.is("disk_full"); });
  for (const model::Condition& condition : found) {
    if (!std::ranges::contains(status.conditions, condition)) status.conditions.push_back(condition);
  }
  wire::conclude_conditions(status, now);
}

}  // namespace pgdba::doctor
