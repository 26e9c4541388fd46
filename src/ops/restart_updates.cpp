#include "ops/restart_updates.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"

namespace pgdba::ops {

namespace {

constexpr Duration kProgramSurveyTimeout = 5s;

void mark_outdated_members(const deploy::ProgramSurvey& survey, Sight& status) {
  for (MemberSight& member : status.members) {
    const auto* entry = survey.find(member.name, "postgres");
    if (entry == nullptr || !entry->state.outdated || !member.status) continue;
    member.pending_restart = true;
    member.status->pending_restart_reason["server_version"] = {entry->state.running_version,
                                                               entry->state.installed_version};
  }
}

}  // namespace

void mark_outdated_postgres(ClusterAction& action) {
  deploy::ProgramSurvey survey;
  deploy::survey_members(action.rest, action.before, kProgramSurveyTimeout, survey);
  mark_outdated_members(survey, action.before);
}

PendingUpdates::PendingUpdates(ClusterAction& action, const MembersOptions& options, RestartReport& report)
    : action_(action), options_(options), report_(report) {
  if (!options.pending) return;
  refresh();
  for (const auto& entry : survey_.entries) {
    const wire::ProgramState& state = entry.state;
    if (state.outdated && state.program != "postgres" && selected(state.host)) services_.push_back(entry);
  }
  // A faulty executable fails first where that does the least harm. Supervisors come last, because until then they
  // restart a service that crashes with the previous executable.
  std::ranges::sort(services_, {}, [&](const deploy::ProgramSurvey::Entry& entry) {
    const wire::ProgramState& state = entry.state;
    return std::tuple(state.program == "supervisor", action.before.leader == state.host, state.host,
                      state.program == "agent", state.program);
  });
  for (const auto& service : services_) report.programs.push_back(service.state);
}

void PendingUpdates::refresh() {
  action_.before = action_.look_again(2s);
  survey_ = deploy::survey_programs(*action_.deployment, action_.rest, action_.before, kProgramSurveyTimeout);
  mark_outdated_members(survey_, action_.before);
}

bool PendingUpdates::selected(const std::string& host) const {
  if (!options_.members.empty() && std::ranges::count(options_.members, host) == 0) return false;
  if (options_.role.empty()) return true;
  return action_.before.find(host) != nullptr && (action_.before.leader == host) == (options_.role != "replica");
}

std::string PendingUpdates::retry_command() const {
  return fmt::format("pgdba cluster restart{} --pending", action_.target.flag());
}

std::string PendingUpdates::describe_services() const {
  std::vector<std::string> labels;
  for (const auto& service : services_) labels.push_back(service.state.label());
  return join(labels, ", ");
}

Outcome<void> PendingUpdates::check() const {
  for (const wire::ProgramState& state : survey_.states()) {
    if (state.problem.empty() || !selected(state.host)) continue;
    return give_up(Exit::refused, fmt::format("{} would not start again: {}", state.label(), state.problem),
                   fmt::format("reinstall PostgreSQL on {}, then: {}", state.host, retry_command()));
  }
  return {};
}

Outcome<void> PendingUpdates::request_restart(const deploy::ProgramSurvey::Entry& service) {
  const wire::ProgramState& state = service.state;
  const auto failure = [&](const std::string& reason) {
    return give_up(Exit::failed, fmt::format("could not restart {}: {}", state.label(), reason),
                   "fix the cause, then: " + retry_command());
  };
  const MemberSight* member = action_.before.find(state.host);
  const bool responds = member != nullptr && member->status;
  // A new agent needs etcd to keep the primary running.
  if (state.program == "agent" && responds && member->status->primary && member->status->cluster_unlocked)
    return failure("etcd does not confirm its leader lock");
  if (service.restart) {
    if (const auto done = service.restart(); !done) return failure(done.error().text);
    return {};
  }
  if (!responds) return failure("it is not reachable");
  const auto response = action_.send(member->endpoint, "POST", wire::kProgramsPath, R"({"program":"agent"})", 60s);
  // The agent may restart before it has sent the response.
  if (!response && response.error().exit != Exit::timed_out) return std::unexpected(response.error());
  if (response && response->status != 200) return failure(client::message_of(*response));
  return {};
}

Outcome<void> PendingUpdates::wait_until_current(const wire::ProgramState& program, bool rejoins) {
  const Wait wait(action_.context.loop.after(from_seconds(options_.timeout_s)), 100ms);
  for (;; refresh()) {
    const auto* entry = survey_.find(program.host, program.program);
    const bool current = entry != nullptr && !entry->state.outdated;
    // Only a status that is newer than the survey is certain to come from the new process.
    if (current && (!rejoins || is_in_service(action_.look_again(), program.host))) return {};
    if (!wait.more())
      return give_up(
          Exit::timed_out,
          program.label() + (current ? " has not rejoined the cluster" : " is not running the installed executable"),
          action_.status_command());
  }
}

Outcome<void> PendingUpdates::restart_services() {
  for (const auto& service : services_) {
    refresh();
    const bool rejoins = service.state.program == "agent" && is_in_service(action_.before, service.state.host);
    auto done = request_restart(service).and_then([&] { return wait_until_current(service.state, rejoins); });
    if (!done && &service != &services_.front()) done.error().exit = Exit::partly;
    if (!done) return done;
    action_.context.progress.phase(service.state.label() + " runs the installed pgdba");
  }
  refresh();
  return {};
}

void PendingUpdates::report_postgres(const std::vector<std::string>& members) {
  for (const std::string& name : members) {
    const auto* entry = survey_.find(name, "postgres");
    report_.programs.push_back(entry != nullptr ? entry->state : wire::ProgramState{name, "postgres"});
  }
}

Outcome<void> PendingUpdates::verify() {
  if (!options_.pending) return {};
  Progress& progress = action_.context.progress;
  const bool applied = !progress.dry_run();
  if (applied && !report_.programs.empty()) refresh();
  for (const wire::ProgramState& program : report_.programs) {
    if (!applied || !program.outdated) continue;
    const bool postgres = program.program == "postgres";
    if (auto done = wait_until_current(program, postgres); !done)
      return give_up(Exit::partly, done.error().text, done.error().next);
    if (postgres) progress.phase(fmt::format("{} runs PostgreSQL {}", program.host, program.installed_version));
  }
  for (const wire::ProgramState& state : survey_.states()) {
    if (!state.draining.empty())
      progress.say(fmt::format("{}: the previous process serves its clients until they disconnect", state.label()));
    if (!state.outdated || !applied) continue;
    report_.remaining.push_back(state);
    progress.warn(fmt::format("{} is still outdated: {}", state.label(), retry_command()));
  }
  report_.unchecked = survey_.unchecked;
  for (const auto& [host, reason] : survey_.unchecked) {
    if (selected(host))
      progress.warn(
          fmt::format("{0} was not checked for updates ({1}): {2}   (on {0})", host, reason, retry_command()));
  }
  return {};
}

}  // namespace pgdba::ops
