// `pgdba cluster config tune`: its options and output.
#include <fmt/format.h>

#include <CLI/CLI.hpp>
#include <memory>

#include "cli/arguments.h"
#include "ops/config_tune.h"

namespace pgdba::cli {

namespace {

using TuneAction = ops::TunedSetting::Action;

const char* tune_action_name(TuneAction action) {
  return action == TuneAction::change ? "change" : action == TuneAction::keep ? "keep" : "none";
}

wire::JsonValue resources_json(const deploy::Resources& resources) {
  wire::JsonValue out;
  out.set("memory_bytes", resources.memory).set("cpus", resources.cpus);
  return out.set("disk_bytes", resources.disk > 0 ? wire::JsonValue(resources.disk) : wire::JsonValue());
}

wire::JsonValue tune_json(const ops::TunePlan& plan, bool dry_run) {
  wire::JsonValue out, members, settings;
  for (const auto& [name, resources] : plan.members) members.add(resources_json(resources).set("name", name));
  for (const ops::TunedSetting& setting : plan.settings) {
    wire::JsonValue row;
    row.set("name", setting.proposed.name).set("current", setting.current).set("proposed", setting.proposed.value);
    row.set("action", tune_action_name(setting.action)).set("reason", setting.proposed.reason);
    row.set("kept_because", setting.kept_because.empty() ? wire::JsonValue() : wire::JsonValue(setting.kept_because));
    settings.add(row.set("needs_restart", setting.needs_restart));
  }
  out.set("schema_version", 1).set("dry_run", dry_run).set("applied", plan.applied);
  out.set("sized_for", resources_json(plan.smallest)).set("members", members);
  out.set("unmeasured", wire::JsonValue::List(plan.unmeasured.begin(), plan.unmeasured.end()));
  return out.set("settings", settings).set("create_extension", plan.create_extension);
}

void print_tune_plan(const Terminal& terminal, const ops::TunePlan& plan) {
  if (terminal.structured()) return;
  Table table({"SETTING", "CURRENT", "PROPOSED", "ACTION", "REASON"});
  for (const ops::TunedSetting& setting : plan.settings) {
    const bool changes = setting.action == TuneAction::change;
    const std::string note = changes && setting.needs_restart ? "needs a restart" : setting.kept_because;
    table.row({{setting.proposed.name},
               {setting.current},
               {setting.proposed.value},
               {tune_action_name(setting.action), changes ? Tint::warn : Tint::dim},
               {setting.proposed.reason + (note.empty() ? "" : " (" + note + ")")}});
  }
  if (!terminal.table()) return terminal.data(table.tsv());
  terminal.data(fmt::format("Available to every member: {}\n\n{}", plan.smallest.describe(), table.render(terminal)));
  if (plan.create_extension)
    terminal.data("\nThe proposal also creates the extension pg_stat_statements in database postgres.\n");
}

Done run_tune(CommandContext& context, const ops::TuneOptions& options) {
  const Terminal& terminal = context.terminal;
  const auto plan =
      ops::config_tune(context, options, [&](const ops::TunePlan& planned) { print_tune_plan(terminal, planned); });
  if (!plan) return std::unexpected(plan.error());
  if (terminal.structured()) terminal.show(tune_json(*plan, terminal.dry_run()));
  if (plan->changes().empty() && !plan->create_extension) {
    terminal.say("nothing to change");
  } else if (!plan->applied) {
    terminal.say(fmt::format("nothing was changed; to apply the proposal: pgdba cluster config tune --apply{}",
                             options.overwrite ? " --overwrite" : ""));
  }
  return Exit::done;
}

}  // namespace

void add_config_tune(CLI::App& config, Parsed& parsed) {
  auto options = std::make_shared<ops::TuneOptions>();
  CLI::App* command = config.add_subcommand(
      "tune", "Propose memory, WAL, parallelism and logging settings that fit the smallest member");
  command->add_flag("--apply", options->apply, "Store the proposed settings");
  command->add_flag("--overwrite", options->overwrite, "Also replace values that were set explicitly");
  add_target(*command, options->target, true);
  add_consent(*command, parsed);
  add_output(*command, parsed);
  command->footer(
      "Examples:\n  pgdba cluster config tune\n  pgdba cluster config tune --apply\n  pgdba cluster restart --pending");
  command->callback(
      [options, &parsed] { parsed.run = [options](CommandContext& context) { return run_tune(context, *options); }; });
}

}  // namespace pgdba::cli
