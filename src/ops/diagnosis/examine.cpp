#include "ops/diagnosis/examine.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>

#include "base/text.h"
#include "doctor/status_facts.h"
#include "doctor/tables.h"
#include "ops/config_access.h"
#include "ops/diagnosis/doctor_facts.h"
#include "ops/diagnosis/doctor_remedies.h"
#include "ops/diagnosis/session_facts.h"
#include "ops/diagnosis/slot_facts.h"
#include "ops/diagnosis/vacuum_scan.h"
#include "ops/recover.h"
#include "wire/access_settings.h"
#include "wire/backup_plan.h"

namespace pgdba::ops {

namespace {

// Logging in takes a busy server longer than an agent takes for an answer.
constexpr Duration kLeastForPostgres = 5s;

using doctor::Check;
using doctor::From;

// Each query once, whatever the number of checks that read its rows.
std::vector<std::string> questions_for(bool primary) {
  std::vector<std::string> out = {kUntrackedSession};
  for (const Check& check : doctor::all_checks()) {
    const bool asked = check.from == From::members || (primary && check.from == From::primary);
    if (asked && std::ranges::find(out, check.asks) == out.end()) out.emplace_back(check.asks);
  }
  return out;
}

// Avoids waiting for a member that is known not to run.
void skip_stopped_members(Examination& seen) {
  for (deploy::ConnectionInfo& connection : seen.connections) {
    const MemberSight* member = seen.full.sight.find(connection.member);
    const deploy::MachineSight* machine = seen.full.machine ? &*seen.full.machine : nullptr;
    if (!member || member->status || !machine) continue;
    auto part = std::ranges::find(machine->nodes, connection.member, &deploy::MachineSight::Part::name);
    if (part != machine->nodes.end() && !part->running()) connection.closed = "it is " + part->state;
  }
}

// For any other member, `pgdba status` already reports a problem.
bool should_accept_connections(const Sight& status, const MemberSight& member) {
  if (status.leader == member.name) return status.leader_answers;
  return member.replicates() && (!member.status->pgdba || member.status->pgdba->gate_open);
}

void ask_members(Context& context, Examination& seen, const Commands& commands, bool has_password, Duration timeout) {
  std::vector<std::vector<std::string>> questions;
  for (const deploy::ConnectionInfo& connection : seen.connections)
    questions.push_back(questions_for(seen.full.sight.leader == connection.member));
  const auto told = ask_postgres(context.loop, seen.connections, questions, timeout);
  for (size_t i = 0; i < told.size(); ++i) {
    for (size_t k = 0; k < questions[i].size(); ++k) {
      if (told[i].answers[k])
        answer_facts(questions[i][k], seen.connections[i], *told[i].answers[k], commands, seen.facts);
    }
    const MemberSight* member = seen.full.sight.find(seen.connections[i].member);
    const bool told_already = !member || !member->status;  // by note_silence()
    if (told[i].problem.empty() || told_already) continue;
    seen.unknown.push_back({member->name, "PostgreSQL: " + told[i].problem});
    if (should_accept_connections(seen.full.sight, *member))
      seen.facts[doctor::kUnchecked].push_back(unchecked_fact(seen.connections[i], told[i], has_password, commands));
  }
  clock_facts(seen.connections, told, commands, seen.facts);
}

void dead_row_facts(net::Loop& loop, Examination& seen, const Commands& commands, Duration timeout) {
  if (seen.full.sight.standby_cluster()) return;
  const auto primary =
      std::ranges::find(seen.connections, seen.full.sight.leader.value_or(""), &deploy::ConnectionInfo::member);
  // A primary that could not be queried has been reported already.
  if (primary == seen.connections.end() || std::ranges::count(seen.unknown, primary->member, &Unknown::member) > 0)
    return;
  const VacuumScan scan = scan_for_vacuum(loop, *primary, timeout);
  if (!scan.problem.empty()) seen.unknown.push_back({"", "dead rows: " + scan.problem});
  for (const VacuumCandidate& table : scan.tables) {
    if (table.vacuum_running) continue;
    doctor::Fact fact = commands.row(primary->member);
    fact.set("database", table.database).set("table", table.table).set("statement", "vacuum (analyze) " + table.table);
    fact.set("dead", static_cast<double>(table.dead_rows)).set("percent", fmt::format("{:.1f}", table.dead_percent));
    seen.facts[doctor::kDeadRows].push_back(fact.set("autovacuum", table.autovacuum ? "on" : "off"));
  }
}

std::string fetch_config(Rest& rest, const Examination& seen, Duration timeout, bool thorough) {
  const std::string endpoint = client::best_endpoint(seen.full.sight);
  if (endpoint.empty()) return {};
  // `status` sends the password only to a cluster of this machine.
  auto response = rest.call({.url = endpoint + "/config", .login = thorough || !seen.files.passfile.empty()}, timeout);
  if (response && (response->status == 401 || response->status == 403) && !thorough)
    response = rest.call({.url = endpoint + std::string(wire::kConfigSummary)}, timeout);
  return response && response->status == 200 ? response->body : "";
}

// The disks that disk_facts() has not found: those of other machines, of tablespaces, and those the caller cannot read.
void reported_disk_facts(const Deployment& deployment, const Commands& commands, Examination& seen) {
  const auto is_local = [&](const std::string& member) {
    return std::ranges::contains(seen.files.data_dirs, member, &deploy::LocalFiles::Entry::name);
  };
  const auto row = [&](const std::string& member) {
    const std::string look = deployment.hints(member).disk_usage;
    return commands.row(member).set("look", look.empty() ? "df -h" : look);
  };
  doctor::add_reported_disks(seen.full.sight, row, seen.facts);
  std::erase_if(seen.facts[doctor::kFarDisks], [&](const doctor::Fact& disk) {
    const auto same = [&](const doctor::Fact& other) { return other.number("total") == disk.number("total"); };
    return is_local(disk.member) && std::ranges::any_of(seen.facts[doctor::kDisks], same);
  });
  std::vector<std::string> silent;
  for (const MemberSight& member : seen.full.sight.members) {
    if (member.status && !is_local(member.name) && (!member.status->pgdba || member.status->pgdba->disks.empty()))
      silent.push_back(member.name);
  }
  if (!silent.empty())
    seen.unknown.push_back({"", fmt::format("disk usage of {} can only be checked locally", join(silent, ", "))});
}

void note_silence(Examination& seen) {
  for (const MemberSight& member : seen.full.sight.members) {
    if (!member.status) seen.unknown.push_back({member.name, "its agent is unreachable"});
  }
  if (!seen.full.machine_unknown.empty()) seen.unknown.push_back({"", seen.full.machine_unknown});
  if (seen.config.empty() && seen.full.sight.answers > 0)
    seen.unknown.push_back({"",
                            "the dynamic configuration could not be read; if it needs a password, use sudo, or set "
                            "PGDBA_REST_USER and PGDBA_REST_PASSWORD"});
  for (const doctor::Fact& backups : seen.facts[doctor::kBackups]) {
    if (backups.is("completed", "unknown"))
      seen.unknown.push_back({"", "the leader has not read the backup repository yet"});
  }
}

// The leader lists the repository shortly after its election and after each backup.
void await_backup_figures(Rest& rest, const Deployment& deployment, Examination& seen, Duration timeout) {
  const auto plan =
      wire::parse_backup_plan(wire::parse_json_value(seen.config).value_or(wire::JsonValue())[wire::kBackupKey]);
  const Wait wait(rest.loop().after(3s), 500ms);
  if (seen.full.sight.standby_cluster()) return;
  while (plan && plan->enabled && seen.full.sight.leader_answers && !wait.expired()) {
    const auto& own = seen.full.sight.leader_sight()->status->pgdba;
    const auto figures = wire::parse_json_value(own ? own->backup : "").value_or(wire::JsonValue());
    if (!own || !figures["newest_backup"].is_null() || !figures["problem"].is_null()) return;
    wait.sleep();
    seen.full = deployment.status(rest, timeout);
  }
}

// Whether a request that reads etcd would return without waiting for its timeout.
bool etcd_responds(const deploy::FullSight& full) {
  if (full.quorum && full.quorum->unchecked.empty()) return full.quorum->failures_tolerated.has_value();
  const MemberSight* leader = full.sight.leader_sight();
  return leader != nullptr && leader->status && !leader->status->cluster_unlocked;
}

// Only such a list can be inactive, so that `status` usually saves the request.
bool has_unmarked_access_rules(const std::string& config) {
  const wire::JsonValue json = wire::parse_json_value(config).value_or(wire::JsonValue());
  return !json["postgresql"]["pg_hba"].is_null() && !json[wire::kAccessKey].boolean("pg_hba");
}

// Everything that needs no SQL connection. `thorough` also waits for facts that are slow to get.
Examination examine_without_sql(Context& context, Rest& rest, const Deployment& deployment, Duration timeout,
                                bool thorough) {
  Examination seen;
  const WallTime asked_at = context.loop.wall_now();
  seen.full = deployment.status(rest, timeout);
  const Sight& status = seen.full.sight;
  seen.files = deployment.files();
  // These members have just responded.
  seen.config = fetch_config(rest, seen, std::max<Duration>(timeout, 2s), thorough);
  if (thorough) await_backup_figures(rest, deployment, seen, timeout);
  deployment.check_etcd(context, seen.full, timeout);
  deployment.check_poolers(context, seen.full.sight, timeout);
  if (seen.full.quorum && !seen.full.quorum->unchecked.empty())
    seen.unknown.push_back({"", seen.full.quorum->unchecked});
  for (size_t i = 0; i < status.members.size(); ++i)
    seen.connections.push_back(inspection_connection(deployment, status, i));
  skip_stopped_members(seen);
  const Commands commands(deployment, status, seen.connections);
  if (std::string reason = why_nobody_leads(rest, deployment.target(), status, timeout); !reason.empty())
    seen.full.sight.conditions.push_back(model::condition("no_election", std::move(reason)));
  doctor::add_status_facts(status, seen.config, asked_at, std::bind_front(&Commands::row, &commands), seen.facts);
  disk_facts(seen.files, commands, seen.facts);
  if (thorough || etcd_responds(seen.full))
    certificate_facts(deployment.certificates(context), context.loop.wall_now(), commands, seen.facts);
  if (const auto advice = deployment.check_etcd_access()) {
    doctor::Fact fact = commands.row("");
    fact.set("text", advice->text).set("remedy", advice->command).set("urgent", advice->urgent ? "t" : "f");
    seen.facts[doctor::kEtcdAccess].push_back(std::move(fact));
  }
  note_silence(seen);
  reported_disk_facts(deployment, commands, seen);
  ineffective_setting_facts(status, seen.config, commands, seen.facts);
  const bool generated = !seen.files.passfile.empty();
  if (thorough || (generated && etcd_responds(seen.full) && has_unmarked_access_rules(seen.config)))
    access_facts(rest, status, seen.config, commands.row(""), seen.facts);
  doctor::complete_conditions(seen.full.sight, seen.facts, asked_at);
  condition_facts(seen.full, commands, seen.facts);
  return seen;
}

}  // namespace

Duration diagnosis_timeout(std::optional<double> seconds) {
  return seconds ? from_seconds(*seconds) : 2s;
}

deploy::FullSight checked_status(Context& context, Rest& rest, const Deployment& deployment, Duration timeout) {
  return examine_without_sql(context, rest, deployment, timeout, false).full;
}

Examination examine(Context& context, Rest& rest, const Deployment& deployment, Duration timeout) {
  Examination seen = examine_without_sql(context, rest, deployment, timeout, true);
  const Sight& status = seen.full.sight;
  const Commands commands(deployment, status, seen.connections);
  ask_members(context, seen, commands, !seen.files.passfile.empty(), std::max<Duration>(timeout, kLeastForPostgres));
  dead_row_facts(context.loop, seen, commands, std::max<Duration>(timeout, kLeastForPostgres));
  session_facts(context.loop, commands, std::max<Duration>(timeout, kLeastForPostgres), seen);
  setting_facts(seen.config, seen.facts);
  explain_slots(status, seen.config, seen.facts);
  return seen;
}

}  // namespace pgdba::ops
