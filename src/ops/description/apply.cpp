#include "ops/description/apply.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "ops/description/cluster_survey.h"
#include "ops/description/step_progress.h"
#include "ops/yaml_source.h"

namespace pgdba::ops {

namespace {

Outcome<void> without_result(const auto& outcome) {
  return outcome.transform([](const auto&) {});
}

class ApplyCommand {
 public:
  ApplyCommand(Context& context, const DescriptionOptions& options, const ApplyObserver& observer, ApplyResult& result)
      : context_(context),
        options_(options),
        observer_(observer),
        result_(result),
        progress_(context.progress),
        steps_{progress_, context.registry, {}, context.on_select} {}

  Outcome<void> run(const Description& description);

 private:
  Outcome<void> prepare(const Description& description);
  [[nodiscard]] Outcome<void> approve_backup(bool restarts, bool generates_key) const;
  Outcome<void> run_steps();
  Outcome<void> store_settings();
  Outcome<void> restart_members();
  Outcome<void> change_application(const AppStep& step);
  Outcome<void> verify(const Description& description);

  Context& context_;
  const DescriptionOptions& options_;
  const ApplyObserver& observer_;
  ApplyResult& result_;
  StepProgress progress_;
  Context steps_;
  DescriptionPlan plan_;
};

Outcome<void> ApplyCommand::approve_backup(bool restarts, bool generates_key) const {
  if (generates_key)
    return give_up(Exit::refused, "the backups need an encryption key, of which you keep a copy outside the cluster",
                   "create one with `openssl rand -hex 32`, and add to the section backup: key: {file: PATH}");
  if (restarts && !options_.restart)
    return give_up(Exit::refused, "enabling backups restarts PostgreSQL on one member at a time",
                   "the same command with --restart");
  return {};
}

Outcome<void> ApplyCommand::prepare(const Description& description) {
  if (const auto& blockers = plan_.comparison.blockers; !blockers.empty())
    return give_up(Exit::refused, join(blockers, "\n"),
                   "correct the file or the members, then run the same command again");
  for (AppStep& step : plan_.applications) {
    step.options.target = options_.target;
    const auto described = std::ranges::find(description.applications, step.options.name, &DescribedApp::name);
    if (auto read = step.read_secrets(*described); !read) return read;
  }
  if (!plan_.backup || !description.backup) return {};
  plan_.backup->options.target = options_.target;
  plan_.backup->options.approve = std::bind_front(&ApplyCommand::approve_backup, this);
  plan_.backup->options.on_backup = [this](const BackupResult& taken) {
    progress_.phase("took the backup " + taken.backup.label);
  };
  return plan_.backup->read_secrets(*description.backup);
}

Outcome<void> ApplyCommand::store_settings() {
  if (plan_.patch.is_null()) return {};
  ConfigOptions set;
  set.target = options_.target;
  set.part_of_plan = true;
  for (const auto& [key, value] : plan_.patch.entries())
    set.assignments.push_back(key + "=" + wire::format_json_value(value, JsonStyle::compact));
  return without_result(config_set(steps_, set));
}

// Without a pending setting, `restart --pending` would still apply installed updates, which the plan does not name.
Outcome<void> ApplyCommand::restart_members() {
  if (!options_.restart || progress_.dry_run()) return {};
  const auto pending = ClusterAction::begin(steps_, options_.target).transform([](const auto& action) {
    return members_pending_restart(action->before);
  });
  if (!pending || pending->empty()) return without_result(pending);
  MembersOptions members;
  members.target = options_.target;
  members.pending = true;
  return without_result(restart(steps_, members));
}

Outcome<void> ApplyCommand::change_application(const AppStep& step) {
  const auto access = step.runs_create ? app_create(steps_, step.options) : AppAccess();
  if (!access || progress_.dry_run()) return without_result(access);
  for (const AppLogin& login : access->logins) {
    if (!login.password.empty()) observer_.on_password(login);
  }
  // The access rules may deliberately exclude this machine.
  if (access->unverified) progress_.warn(access->unverified->text);
  return run_app_statements(steps_, step);
}

// Enabling backups performs the pending restarts too, and an extension can need a library that a restart loads.
Outcome<void> ApplyCommand::run_steps() {
  auto done =
      store_settings()
          .and_then([&] {
            return plan_.backup ? without_result(backup_enable(steps_, plan_.backup->options)) : Outcome<void>();
          })
          .and_then([&] { return restart_members(); });
  for (const AppStep& step : plan_.applications) {
    if (done) done = change_application(step);
  }
  return done;
}

Outcome<void> ApplyCommand::verify(const Description& description) {
  auto after = compare_cluster(steps_, options_.target, description);
  // The leader creates a slot in the background, and a logical one possibly only after a restart.
  const auto awaits_slots = [&] {
    return after && !after->comparison.missing_slots.empty() && after->comparison.pending_restart.empty();
  };
  for (Wait wait(context_.loop.after(30s), 250ms, 2s);
       awaits_slots() && wait.more(progress_, "the leader is creating slots");)
    after = compare_cluster(steps_, options_.target, description);
  if (!after) return std::unexpected(after.error());
  std::vector<std::string> remaining;
  for (const Difference& change : after->comparison.changes) remaining.push_back(change.path);
  if (awaits_slots()) remaining.push_back("the slots " + join(after->comparison.missing_slots, ", "));
  after->comparison.changes = std::move(result_.comparison.changes);
  result_.comparison = std::move(after->comparison);
  if (remaining.empty()) return {};
  return give_up(Exit::partly, "the cluster still differs from the file in " + join(remaining, ", "),
                 "pgdba status   (then run the same command again)");
}

Outcome<void> ApplyCommand::run(const Description& description) {
  auto planned = compare_cluster(steps_, options_.target, description);
  if (!planned) return std::unexpected(planned.error());
  plan_ = std::move(*planned);
  const DescriptionComparison& found = result_.comparison = plan_.comparison;
  if (auto valid = prepare(description).and_then([&] { return run_steps(); }); !valid) return valid;
  observer_.on_plan(found);
  if (found.changes.empty() && (!options_.restart || found.pending_restart.empty())) return {};
  if (!context_.progress.dry_run()) {
    auto confirmed = context_.progress.confirm(
        options_.restart ? "Apply these changes, and restart members where necessary?" : "Apply these changes?");
    if (!confirmed) return confirmed;
  }
  result_.changed = true;
  if (context_.progress.dry_run()) return {};
  context_.progress.restart_clock();
  progress_.end_rehearsal();
  return run_steps().and_then([&] { return verify(description); }).transform_error([](Failure failure) {
    failure.exit = Exit::partly;  // earlier steps are not undone
    return failure;
  });
}

}  // namespace

Outcome<DescriptionComparison> diff_cluster(Context& context, const DescriptionOptions& options) {
  return read_yaml_source(options.file)
      .and_then(parse_description)
      .and_then([&](const Description& description) { return compare_cluster(context, options.target, description); })
      .transform([](DescriptionPlan plan) { return std::move(plan.comparison); });
}

Done apply_description(Context& context, const DescriptionOptions& options, const ApplyObserver& observer,
                       ApplyResult& result) {
  return read_yaml_source(options.file)
      .and_then(parse_description)
      .and_then([&](const Description& description) {
        return ApplyCommand(context, options, observer, result).run(description);
      })
      .transform([] { return Exit::done; });
}

}  // namespace pgdba::ops
