// `pgdba cluster upgrade`.
#include <CLI/CLI.hpp>
#include <memory>

#include "cli/arguments.h"
#include "ops/upgrade/upgrade.h"

namespace pgdba::cli {

namespace {

Done run_upgrade(CommandContext& context, const ops::UpgradeOptions& options) {
  if (options.to == 0 && options.bin_dir.empty() && !options.finish && !options.rollback)
    return give_up(Exit::usage, "one of --to, --pg-bin-dir, --finish and --rollback is required",
                   "pgdba cluster upgrade --help");
  const auto summary = ops::upgrade(context, options);
  if (!summary) return std::unexpected(summary.error());
  if (!context.terminal.structured()) {
    if (!summary->plan.empty()) context.terminal.data(summary->plan + "\n");
    return Exit::done;
  }
  wire::JsonValue out;
  out.set("schema_version", 1).set("dry_run", context.terminal.dry_run()).set("state", summary->state);
  out.set("from", summary->from).set("to", summary->to).set("wait_seconds", summary->wait_s);
  out.set("kept", summary->kept.empty() ? wire::JsonValue() : summary->kept);
  if (!summary->plan.empty()) out.set("plan", summary->plan);
  context.terminal.show(out.set("warnings", wire::JsonValue::List(summary->warnings.begin(), summary->warnings.end())));
  return Exit::done;
}

}  // namespace

void add_upgrade_command(CLI::App& group, Parsed& parsed) {
  auto options = std::make_shared<ops::UpgradeOptions>();
  CLI::App* command =
      group.add_subcommand("upgrade", "Upgrade PostgreSQL to a new major version while the poolers hold their clients");
  auto* to = command->add_option("--to", options->to, "New major version, installed on every member")
                 ->type_name("MAJOR")
                 ->check(CLI::Range(13, 99));
  auto* bin_dir = command->add_option("--pg-bin-dir", options->bin_dir, "Directory of the new programs on every member")
                      ->type_name("DIR");
  command->add_option("--keep", options->keep, "Replica that stays on the old version until --finish")
      ->type_name("MEMBER");
  command
      ->add_option("--set", options->settings,
                   "Change a PostgreSQL parameter together with the version; null removes it")
      ->type_name("NAME=VALUE");
  command->add_flag("--without-backup", options->without_backup,
                    "With fewer than three members, upgrade without a way back");
  command->add_flag("--terminate-clients", options->terminate_clients, "Continue even if transactions remain open");
  auto* finish = command->add_flag("--finish", options->finish, "Clone the kept member from the new version")
                     ->excludes(to, bin_dir);
  auto* rollback =
      command->add_flag("--rollback", options->rollback, "Return to the kept member's data, losing all later writes")
          ->excludes(to, bin_dir, finish);
  command->add_option("--confirm", options->confirm, "Cluster name, to confirm a rollback")
      ->type_name("NAME")
      ->needs(rollback);
  command->add_option("--timeout", options->timeout_s, "Seconds to wait for members to start or clone (default: 3600)")
      ->check(CLI::Range(0.0, 1e6))
      ->type_name("S");
  add_target(*command, options->target, true);
  add_consent(*command, parsed);
  add_output(*command, parsed);
  command->footer(
      "Examples:\n  pgdba cluster upgrade --to 18 --dry-run\n  pgdba cluster upgrade --to 18\n  pgdba cluster upgrade "
      "--finish");
  command->callback([options, &parsed] {
    parsed.run = [options](CommandContext& context) { return run_upgrade(context, *options); };
  });
}

}  // namespace pgdba::cli
