#include <CLI/CLI.hpp>
#include <memory>

#include "cli/arguments.h"
#include "ops/sites/cluster_role.h"

namespace pgdba::cli {

namespace {

Done run_cluster_role(CommandContext& context, const ops::ClusterRoleOptions& options) {
  const auto result = ops::change_cluster_role(context, options);
  if (!result) return std::unexpected(result.error());
  if (const Terminal& terminal = context.terminal; terminal.structured() && !terminal.dry_run()) {
    wire::JsonValue out;
    out.set("schema_version", 1).set("changed", result->changed).set("leader", result->leader);
    terminal.show(out.set("diverged", result->diverged).set("seconds", terminal.elapsed_seconds()));
  }
  return Exit::done;
}

}  // namespace

void add_site_commands(CLI::App& group, Parsed& parsed) {
  auto options = std::make_shared<ops::ClusterRoleOptions>();
  const auto define = [&](const char* name, const char* about) {
    CLI::App* command = group.add_subcommand(name, about);
    command->add_option("--timeout", options->timeout_s, "Seconds to wait for completion (default: 300)")
        ->type_name("S")
        ->check(CLI::Range(1.0, 1e6));
    add_target(*command, options->target, true);
    add_consent(*command, parsed);
    add_output(*command, parsed);
    command->callback([options, name, &parsed] {
      options->action = name;
      parsed.run = [options](CommandContext& context) { return run_cluster_role(context, *options); };
    });
    return command;
  };
  CLI::App* promote = define("promote", "Make a standby site or standby cluster accept writes");
  promote->add_flag("--force", options->force, "Promote even if the other site may be writable or ahead");
  promote->footer(
      "To swap the roles of two sites, first demote the primary site.\nExamples:\n  pgdba cluster promote\n  pgdba "
      "cluster promote --force");
  CLI::App* demote = define("demote", "Make this cluster a standby of its other site or of a remote primary");
  demote->add_flag("--force", options->force,
                   "Demote even if the other site is not streaming, or diverged WAL is incomplete");
  demote->add_option("--host", options->host, "Remote primary, or several hosts separated by commas")
      ->type_name("HOST");
  demote->add_option("--port", options->port, "Port of the remote primary")->type_name("PORT");
  demote->add_option("--restore-command", options->restore_command, "Command that fetches the remote primary's WAL")
      ->type_name("COMMAND");
  demote->add_option("--primary-slot-name", options->primary_slot_name, "Replication slot on the remote primary")
      ->type_name("SLOT");
  demote
      ->add_option("--application-name", options->application_name,
                   "Name of the replication connection; set it if both clusters have a member of the same name")
      ->type_name("NAME");
  demote->footer(
      "A cluster with a second site needs no options.\nExamples:\n  pgdba cluster demote\n  pgdba cluster demote "
      "--host 10.0.1.1 --port 5432");
  define("unlink", "Stop replicating to the second site and remove its replication slot");
}

}  // namespace pgdba::cli
