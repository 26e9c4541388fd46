#include "cli/updates_view.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "ops/restart_updates.h"

namespace pgdba::cli {

namespace {

wire::JsonValue unchecked_hosts_json(const std::map<std::string, std::string>& unchecked) {
  wire::JsonValue out = wire::JsonValue::list();
  for (const auto& [host, reason] : unchecked) out.add(wire::JsonValue().set("host", host).set("reason", reason));
  return out;
}

std::string outdated_program_text(const wire::ProgramState& state) {
  if (state.program != "postgres") return "pgdba " + state.program;
  if (state.running_version.empty() || state.running_version == state.installed_version)
    return fmt::format("PostgreSQL {} (new build)", state.installed_version);
  return fmt::format("PostgreSQL {} (running {})", state.installed_version, state.running_version);
}

}  // namespace

std::string updates_text(const deploy::ProgramSurvey& survey, const std::string& flag) {
  std::string out;
  std::map<std::string, std::vector<std::string>> outdated;
  for (const wire::ProgramState& state : survey.states()) {
    for (const int64_t pid : state.draining)
      out += fmt::format("{}: previous process {} is serving its remaining clients\n", state.label(), pid);
    if (!state.problem.empty()) {
      out += fmt::format("! {} would not start again: {}\n", state.label(), state.problem);
    } else if (state.outdated) {
      outdated[state.host].push_back(outdated_program_text(state));
    }
  }
  for (const auto& [host, programs] : outdated)
    out += fmt::format("update installed{}: {}\n", host.empty() ? "" : " on " + host, join(programs, ", "));
  if (!outdated.empty()) out += fmt::format("to apply the updates: pgdba cluster restart{} --pending\n", flag);
  return out;
}

wire::JsonValue updates_json(const deploy::ProgramSurvey& survey) {
  const auto states = survey.states();
  wire::JsonValue out;
  out.set("pending", std::ranges::any_of(states, &wire::ProgramState::outdated));
  return out.set("programs", wire::programs_json(states)).set("unchecked", unchecked_hosts_json(survey.unchecked));
}

Done run_restart(CommandContext& context, const ops::MembersOptions& options) {
  ops::RestartReport report;
  Done done = ops::restart_with_report(context, options, report);
  if (const Terminal& terminal = context.terminal; done && terminal.structured() && !terminal.dry_run()) {
    wire::JsonValue out;
    out.set("schema_version", 1).set("done", true);
    out.set("restarted", wire::programs_json(report.programs));
    out.set("remaining", wire::programs_json(report.remaining));
    terminal.show(out.set("unchecked", unchecked_hosts_json(report.unchecked)));
  }
  return done;
}

}  // namespace pgdba::cli
