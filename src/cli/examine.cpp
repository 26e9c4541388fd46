#include "cli/examine.h"

#include <fmt/format.h>

#include <algorithm>
#include <thread>

#include "base/text.h"
#include "cli/doctor_facts.h"
#include "cli/doctor_remedies.h"
#include "cli/node_common.h"
#include "cli/recover.h"
#include "doctor/disks.h"
#include "doctor/tables.h"
#include "wire/backup_plan.h"

namespace pgdba::cli {

namespace {

// Logging in takes a busy server longer than an agent takes for an answer.
constexpr Duration kLeastForPostgres = 5s;

using doctor::Check;
using doctor::From;

std::optional<node::NodeFile> node_of(Context& context, const Target& target) {
  const auto here = node::clusters_here();
  if (target.managed || std::ranges::find(here, target.name) == here.end()) return std::nullopt;
  auto node = node::read_node_file(target.name);
  if (!node || node->authority_certificate() != target.cacert) return std::nullopt;
  node->servers = newest_servers(context, *node);
  return *node;
}

// Each query once, whatever the number of checks that read its rows.
std::vector<std::string> questions_for(bool primary) {
  std::vector<std::string> out;
  for (const Check& check : doctor::all_checks()) {
    const bool asked = check.from == From::members || (primary && check.from == From::primary);
    if (asked && std::ranges::find(out, check.asks) == out.end()) out.emplace_back(check.asks);
  }
  return out;
}

// Where nothing runs nobody needs to be waited for.
void close_doors(Examination& seen) {
  for (Door& door : seen.doors) {
    const MemberSight* member = seen.full.sight.find(door.member);
    const MachineSight* machine = seen.full.machine ? &*seen.full.machine : nullptr;
    if (!member || member->status || !machine) continue;
    auto part = std::ranges::find(machine->nodes, door.member, &MachineSight::Part::name);
    if (part != machine->nodes.end() && !part->running()) door.closed = "it is " + part->state;
  }
}

// For any other member, `pgdba status` already reports a problem.
bool should_accept_connections(const Sight& sight, const MemberSight& member) {
  if (sight.leader == member.name) return sight.leader_answers;
  return member.state == "streaming" && (!member.status->pgdba || member.status->pgdba->gate_open);
}

void ask_members(Context& context, Examination& seen, const Commands& commands, bool has_password, Duration patience) {
  std::vector<std::vector<std::string>> questions;
  for (const Door& door : seen.doors) questions.push_back(questions_for(seen.full.sight.leader == door.member));
  const auto told = ask_postgres(context.loop, seen.doors, questions, patience);
  for (size_t i = 0; i < told.size(); ++i) {
    for (size_t k = 0; k < questions[i].size(); ++k) {
      if (told[i].answers[k])
        answer_facts(questions[i][k], seen.doors[i], *told[i].answers[k], seen.full.sight, commands, seen.facts);
    }
    const MemberSight* member = seen.full.sight.find(seen.doors[i].member);
    const bool told_already = !member || !member->status;  // by note_silence()
    if (told[i].problem.empty() || told_already) continue;
    seen.unknown.push_back({member->name, "PostgreSQL: " + told[i].problem});
    if (should_accept_connections(seen.full.sight, *member))
      seen.facts[doctor::kUnchecked].push_back(unchecked_fact(seen.doors[i], told[i], has_password, commands));
  }
  clock_facts(seen.doors, told, commands, seen.facts);
}

// Disks that this machine does not see.
void ask_for_disks(Rest& rest, const Target& target, Examination& seen, const Commands& commands, Duration patience) {
  if (target.local && !target.in_containers()) return;
  std::vector<std::string> names, silent;
  std::vector<Call> calls;
  for (const MemberSight& member : seen.full.sight.members) {
    if (!member.status || (seen.node && seen.node->self.name == member.name)) continue;
    names.push_back(member.name);
    calls.push_back({.url = member.endpoint + "/metrics"});
  }
  const auto answers = rest.calls(calls, patience);
  for (size_t i = 0; i < names.size(); ++i) {
    doctor::Fact member = commands.row(names[i]);
    member.set("look", target.in_containers() ? "docker system df" : fmt::format("df -h   (on {})", names[i]));
    const auto disks = doctor::disks_in(answers[i] ? answers[i]->body : "", member);
    if (disks.empty()) silent.push_back(names[i]);
    std::ranges::copy(disks, std::back_inserter(seen.facts[doctor::kFarDisks]));
  }
  if (!silent.empty())
    seen.unknown.push_back({"", fmt::format("disk usage of {} can only be checked locally", join(silent, ", "))});
}

void note_silence(Examination& seen) {
  for (const MemberSight& member : seen.full.sight.members) {
    if (!member.status)
      seen.unknown.push_back({member.name, fmt::format("its agent is unreachable ({})", member.state)});
  }
  if (!seen.full.machine_unknown.empty()) seen.unknown.push_back({"", seen.full.machine_unknown});
  if (seen.config.empty() && seen.full.sight.answers > 0)
    seen.unknown.push_back({"", "the dynamic configuration could not be read"});
  for (const doctor::Fact& backups : seen.facts[doctor::kBackups]) {
    if (backups.is("completed", "unknown"))
      seen.unknown.push_back({"", "the leader has not read the backup repository yet"});
  }
}

// The leader lists the repository a moment after it was elected or after a backup has finished.
void await_backup_figures(Rest& rest, const Target& target, Examination& seen, Duration patience) {
  const auto plan =
      wire::parse_backup_plan(wire::parse_json_value(seen.config).value_or(wire::JsonValue())[wire::kBackupKey]);
  const BootTime deadline = rest.loop().after(3s);
  while (plan && plan->enabled && seen.full.sight.leader_answers && rest.loop().now() < deadline) {
    const auto& own = seen.full.sight.leader_sight()->status->pgdba;
    const auto figures = wire::parse_json_value(own ? own->backup : "").value_or(wire::JsonValue());
    if (!own || !figures["newest_backup"].is_null() || !figures["problem"].is_null()) return;
    std::this_thread::sleep_for(500ms);
    seen.full = look(rest, target, patience);
  }
}

Tint urgency_tint(doctor::Urgency urgency) {
  return urgency == doctor::Urgency::now ? Tint::bad : urgency == doctor::Urgency::soon ? Tint::warn : Tint::dim;
}

}  // namespace

Duration patience_for(std::optional<double> seconds) {
  return seconds ? from_seconds(*seconds) : 2s;
}

Examination examine(Context& context, Rest& rest, const Target& target, Duration patience) {
  Examination seen;
  const WallTime asked_at = context.loop.wall_now();
  seen.full = look(rest, target, patience);
  const Sight& sight = seen.full.sight;
  seen.node = node_of(context, target);
  if (const std::string endpoint = best_endpoint(sight); !endpoint.empty()) {
    auto answer = rest.call({.url = endpoint + "/config"}, patience);
    if (answer && answer->status == 200) seen.config = answer->body;
  }
  await_backup_figures(rest, target, seen, patience);
  seen.doors = doors_of(target, sight, seen.node);
  close_doors(seen);
  const Commands commands(target, sight, seen.node, seen.doors);
  status_facts(seen.full, seen.config, why_nobody_leads(rest, target, sight, patience), commands, seen.facts);
  quorum_facts(seen.full, asked_at, commands, seen.facts);
  disk_facts(target, seen.node, commands, seen.facts);
  if (seen.node) certificate_facts(*seen.node, context.loop.wall_now(), commands, seen.facts);
  note_silence(seen);
  ask_for_disks(rest, target, seen, commands, patience);
  ask_members(context, seen, commands, target.local || seen.node, std::max<Duration>(patience, kLeastForPostgres));
  setting_facts(sight, seen.config, commands, seen.facts);
  return seen;
}

wire::JsonValue doctor_json(const Target& target, const Examination& seen,
                            const std::vector<doctor::Finding>& findings) {
  const auto text = [](const std::string& value) { return value.empty() ? wire::JsonValue() : wire::JsonValue(value); };
  wire::JsonValue list = wire::JsonValue::list(), unknown = wire::JsonValue::list();
  for (const doctor::Finding& finding : findings) {
    wire::JsonValue one;
    one.set("urgency", doctor::to_string(finding.urgency))
        .set("check", finding.check)
        .set("member", text(finding.member));
    list.add(one.set("text", finding.text).set("command", text(to_type(finding.command))));
  }
  for (const Unknown& item : seen.unknown) {
    wire::JsonValue one;
    unknown.add(one.set("member", text(item.member)).set("text", item.text));
  }
  wire::JsonValue out;
  out.set("schema_version", 1)
      .set("name", text(target.name))
      .set("healthy", !doctor::something_is_wrong(findings) && seen.full.sight.answers > 0)
      .set("complete", seen.unknown.empty());
  return out.set("findings", std::move(list)).set("unknown", std::move(unknown));
}

std::string doctor_text(const Terminal& terminal, const Target& target, const Examination& seen,
                        const std::vector<doctor::Finding>& findings) {
  std::string out;
  for (const doctor::Finding& finding : findings) {
    out += fmt::format(
        "{}  {}\n",
        terminal.tint(urgency_tint(finding.urgency), fmt::format("{:<6}", doctor::to_string(finding.urgency))),
        finding.text);
    if (!finding.command.empty())
      out += fmt::format("        {}\n", terminal.tint(Tint::bold, to_type(finding.command)));
  }
  const bool no_problem = !doctor::something_is_wrong(findings) && seen.full.sight.answers > 0;
  if (no_problem && !seen.unknown.empty()) {
    out += "the completed checks passed, but some checks could not run:\n";
  } else if (no_problem) {
    out += fmt::format("{}  no problems found in {}{}\n", terminal.tint(Tint::good, "fine  "),
                       target.name.empty() ? seen.full.sight.scope : target.name,
                       findings.empty() ? "" : ", apart from the recommendations above");
  }
  for (const Unknown& item : seen.unknown) {
    out += terminal.tint(Tint::dim,
                         fmt::format("not known  {}{}", item.member.empty() ? "" : item.member + ": ", item.text)) +
           "\n";
  }
  return out;
}

}  // namespace pgdba::cli
