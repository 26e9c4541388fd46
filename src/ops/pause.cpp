// `pgdba cluster pause|resume`: maintenance mode, in force when every member that answers says so.
#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "ops/action.h"

namespace pgdba::ops {

namespace {

Outcome<void> confirm_resume(Progress& progress, const model::Conditions& warnings) {
  const bool discards = model::has(warnings, "resume_stops_primary") || model::has(warnings, "resume_stops_standby_leader");
  return discards ? progress.confirm("Resume anyway?") : Outcome<void>();
}

}  // namespace

Done pause(Context& context, const PauseOptions& options) {
  auto begun = ClusterAction::begin(context, options.target);
  if (!begun) return std::unexpected(begun.error());
  ClusterAction& action = **begun;
  Progress& progress = context.progress;
  auto seen_by_all = [&](const Sight& sight) {
    return sight.answers > 0 && std::ranges::all_of(sight.members, [&](const MemberSight& member) {
             return !member.status || member.status->pause == options.pause;
           });
  };
  if (seen_by_all(action.before) && action.before.pause == options.pause) {
    progress.say(options.pause ? "already paused; nothing was changed" : "not paused; nothing was changed");
    return Exit::done;
  }
  const auto warnings = action.check_and_warn({options.pause ? wire::Action::Kind::pause : wire::Action::Kind::resume});
  if (!warnings) return std::unexpected(warnings.error());
  if (progress.dry_run()) {
    progress.plan(options.pause ? "would pause: no automatic failover until `pgdba cluster resume`\n"
                                : "would resume automatic failover\n");
    return Exit::done;
  }
  if (auto sure = confirm_resume(progress, *warnings); !sure) return std::unexpected(sure.error());
  auto answer = action.patch_config(options.pause ? R"({"pause": true})" : R"({"pause": null})");
  if (!answer) return std::unexpected(answer.error());
  if (answer->status >= 300) return give_up(Exit::failed, client::message_of(*answer), action.status_command());
  auto after = action.wait_until(seen_by_all, context.loop.after(from_seconds(options.timeout_s)));
  if (!after) {
    std::vector<std::string> late;
    for (const MemberSight& member : action.look_again().members) {
      if (member.status && member.status->pause != options.pause) late.push_back(member.name);
    }
    return give_up(Exit::timed_out, fmt::format("the change is stored, but not yet acknowledged by {}", join(late, ", ")),
                   action.status_command());
  }
  std::vector<std::string> silent;
  for (const MemberSight& member : after->members) {
    if (!member.status) silent.push_back(member.name);
  }
  progress.phase(options.pause ? "paused: no automatic failover until `pgdba cluster resume`"
                               : "resumed: failover is automatic again");
  if (!silent.empty()) progress.warn(fmt::format("{} could not be reached and will apply the change later", join(silent, ", ")));
  return Exit::done;
}

}  // namespace pgdba::ops
