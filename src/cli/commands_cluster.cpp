#include <CLI/CLI.hpp>
#include <memory>

#include "cli/arguments.h"
#include "cli/updates_view.h"
#include "ops/recover.h"
#include "ops/set_password.h"

namespace pgdba::cli {

namespace {

void add_connect(CLI::App& group, Parsed& parsed) {
  auto options = std::make_shared<deploy::ConnectOptions>();
  CLI::App* command =
      group.add_subcommand("connect", "Register an existing pgdba or Patroni cluster by the URL of any member");
  command->add_option("--name", options->name, "Local name for the cluster")->type_name("NAME")->required();
  command->add_option("--patroni-url", options->patroni_url, "REST API URLs of one or more members")
      ->type_name("URL[,URL]")
      ->required();
  command->add_option("--pg-host", options->pg_host, "PostgreSQL host to use instead of the advertised addresses")
      ->type_name("HOST");
  command
      ->add_option("--pg-port", options->pg_port,
                   "Port of the first member on that host; the other members use consecutive ports")
      ->type_name("PORT")
      ->check(CLI::Range(1, 65535));
  command->add_option("--cacert", options->cacert, "CA certificates for verifying members over HTTPS")
      ->type_name("FILE");
  command->add_flag("--replace", options->replace, "Replace an existing entry with this name");
  command->add_option("--timeout", options->timeout_s, "Seconds to wait for a response (default: 5)")
      ->check(CLI::Range(0.0, 1e6))->type_name("S");
  command->add_flag("--dry-run", parsed.terminal.dry_run, "Show the cluster without registering it");
  command->add_flag("-y,--yes", parsed.terminal.yes, "Ignored; this command does not prompt");
  add_output(*command, parsed);
  command->footer(
      "Examples:\n"
      "  pgdba cluster connect --name prod --patroni-url http://db1:8008,http://db2:8008\n"
      "  pgdba cluster connect --name local-ha --patroni-url http://localhost:8008 --pg-host localhost\n"
      "Credentials of the REST API come from PGDBA_REST_USER and PGDBA_REST_PASSWORD, or from ~/.pgdba/credentials\n"
      "(mode 0600, lines NAME:USER:PASSWORD, * for any cluster).");
  command->callback(
      [options, &parsed] { parsed.run = [options](CommandContext& context) { return deploy::connect(context, *options); }; });
}

void add_registry(CLI::App& group, Parsed& parsed) {
  CLI::App* all = group.add_subcommand("list", "List the registered clusters and those of this server");
  add_watch(*all, parsed);
  add_output(*all, parsed);
  all->callback([&parsed] { parsed.run = list; });
  auto name = std::make_shared<std::string>();
  CLI::App* command =
      group.add_subcommand("forget", "Unregister a cluster without changing it");
  auto* positional = command->add_option("cluster", *name, "Cluster name")->type_name("NAME");
  command->add_option("--name", *name, "Cluster name")->type_name("NAME")->excludes(positional);
  add_consent(*command, parsed);
  add_output(*command, parsed);
  command->callback([name, &parsed] {
    if (name->empty()) throw CLI::RequiredError("NAME");
    parsed.run = [name](CommandContext& context) { return deploy::forget(context, *name); };
  });
}

void add_history(CLI::App& group, Parsed& parsed) {
  auto target = std::make_shared<deploy::TargetOptions>();
  CLI::App* command = group.add_subcommand("history", "Show when and why the primary changed");
  add_target(*command, *target, true);
  add_watch(*command, parsed);
  add_output(*command, parsed);
  command->callback(
      [target, &parsed] { parsed.run = [target](CommandContext& context) { return history(context, *target); }; });
}

void add_move(CLI::App& group, Parsed& parsed, bool failover) {
  auto options = std::make_shared<ops::MoveOptions>();
  options->failover = failover;
  CLI::App* command =
      failover ? group.add_subcommand("failover",
                                      "Manually fail over to a member, even if there is no leader")
               : group.add_subcommand("switchover", "Switch the leader role to another member without losing a write");
  add_target(*command, options->target, true);
  command
      ->add_option("--candidate", options->candidate, failover ? "The new leader" : "The new leader (default: the best replica)")
      ->type_name("MEMBER");
  if (failover)
    command->add_flag("--allow-data-loss", options->allow_data_loss,
                      "Accept the loss of acknowledged writes that the candidate has not received");
  else
    command->add_flag("--terminate-clients", options->terminate_clients,
                      "Interrupt pooler transactions that would block the switchover");
  if (!failover)
    command->add_flag("--allow-slot-loss", options->allow_slot_loss,
                      "Proceed even if the new leader has no copy of a logical replication slot");
  command->add_option("--timeout", options->timeout_s, "Seconds to wait for the new leader (default: 60)")
      ->check(CLI::Range(0.0, 1e6))->type_name("S");
  add_consent(*command, parsed);
  add_output(*command, parsed);
  command->footer(failover ? "Example:\n  pgdba cluster failover --candidate pg-replica-1"
                           : "Examples:\n  pgdba cluster switchover\n  pgdba cluster switchover --candidate "
                             "pg-replica-1 --yes\n  pgdba cluster switchover --dry-run");
  command->callback(
      [options, &parsed] { parsed.run = [options](CommandContext& context) { return run_leader_change(context, *options); }; });
}

void add_recover(CLI::App& group, Parsed& parsed) {
  auto options = std::make_shared<ops::RecoverOptions>();
  CLI::App* command = group.add_subcommand("recover", "Force a leader when automatic election is impossible after losing etcd data or members");
  add_target(*command, options->target, true);
  command->add_option("--leader", options->leader, "The new leader (default: the member with the newest data)")->type_name("MEMBER");
  command->add_option("--timeout", options->timeout_s, "Seconds to wait for the new leader (default: 120)")->check(CLI::Range(0.0, 1e6))->type_name("S");
  add_consent(*command, parsed);
  add_output(*command, parsed);
  command->footer("Shows the WAL position of each member before asking for confirmation.\nExamples:\n  pgdba cluster recover --dry-run\n"
                  "  pgdba cluster recover --leader pg-replica-1");
  command->callback([options, &parsed] { parsed.run = [options](CommandContext& context) { return run_recover(context, *options); }; });
}

struct MembersText {
  const char* name;
  const char* about;
  Done (*run)(deploy::Context&, const ops::MembersOptions&);
  const char* footer;
};

void add_members(CLI::App& group, Parsed& parsed, const MembersText& text) {
  auto options = std::make_shared<ops::MembersOptions>();
  CLI::App* command = group.add_subcommand(text.name, text.about);
  command->add_option("member", options->members, "Member names")->type_name("MEMBER");
  add_target(*command, options->target, true);
  std::string name = text.name;
  if (name != "reinit")
    command->add_option("--role", options->role, "Only members of this role: primary, standby-leader, replica")->type_name("ROLE");
  if (name == "restart")
    command->add_flag("--pending", options->pending, "Apply pending settings and installed updates of PostgreSQL and pgdba");
  if (name == "reinit") command->add_flag("--force", options->force, "Proceed even if another job is running on the member, or if it is a standby leader");
  if (name == "reinit") command->add_flag("--from-leader", options->from_leader, "Take a base backup from the leader, ignoring clonefrom");
  command->add_option("--timeout", options->timeout_s, "Seconds to wait for each member (default: 120)")
      ->check(CLI::Range(0.0, 1e6))->type_name("S");
  add_consent(*command, parsed);
  add_output(*command, parsed);
  command->footer(text.footer);
  std::function<Done(CommandContext&, const ops::MembersOptions&)> run = text.run;
  if (name == "restart") run = run_restart;
  command->callback(
      [options, run, &parsed] { parsed.run = [options, run](CommandContext& context) { return run(context, *options); }; });
}

void add_pause(CLI::App& group, Parsed& parsed, bool pause_it) {
  auto options = std::make_shared<ops::PauseOptions>();
  options->pause = pause_it;
  CLI::App* command = pause_it ? group.add_subcommand("pause", "Enter maintenance mode, which disables automatic failover")
                               : group.add_subcommand("resume", "Leave maintenance mode");
  add_target(*command, options->target, true);
  command->add_option("--timeout", options->timeout_s, "Seconds to wait for all members to apply the change (default: 30)")
      ->check(CLI::Range(0.0, 1e6))
      ->type_name("S");
  add_consent(*command, parsed);
  add_output(*command, parsed);
  command->callback(
      [options, &parsed] { parsed.run = [options](CommandContext& context) { return ops::pause(context, *options); }; });
}

void add_set_password(CLI::App& group, Parsed& parsed) {
  auto options = std::make_shared<ops::SetPasswordOptions>();
  CLI::App* command = group.add_subcommand("set-password", "Store the new password of a role that pgdba uses, after it was changed in PostgreSQL");
  command->add_option("role", options->role, "postgres, replicator, rewinder or pgdba_pooler")->type_name("ROLE")->required();
  add_target(*command, options->target, true);
  add_consent(*command, parsed);
  add_output(*command, parsed);
  command->footer("Prompts for the password, or reads it from standard input. It does not change the password in PostgreSQL.\n"
                  "Examples:\n  pgdba cluster set-password postgres\n  pgdba cluster set-password replicator < password.txt");
  command->callback([options, &parsed] { parsed.run = [options](CommandContext& context) { return ops::set_password(context, *options); }; });
}

void add_config(CLI::App& group, Parsed& parsed) {
  CLI::App* config = group.add_subcommand("config", "Show or change the dynamic configuration shared by all members");
  auto shown = std::make_shared<ops::ConfigOptions>();
  CLI::App* show = config->add_subcommand("show", "Print the configuration as YAML, suitable for `config set --file`");
  add_target(*show, shown->target, true);
  add_watch(*show, parsed);
  add_output(*show, parsed);
  show->callback([shown, &parsed] { parsed.run = [shown](CommandContext& context) { return config_show(context, *shown); }; });
  auto options = std::make_shared<ops::ConfigOptions>();
  CLI::App* set = config->add_subcommand("set", "Change settings for all members");
  set->add_option("assignment", options->assignments, "Settings to change; the value null removes a setting")->type_name("PATH=VALUE");
  set->add_option("--file", options->file, "Merge in a YAML or JSON document (-: stdin)")->type_name("FILE");
  set->add_flag("--force", options->force, "Store settings even if a member could not start with them");
  add_target(*set, options->target, true);
  add_consent(*set, parsed);
  add_output(*set, parsed);
  set->footer(
      "Examples:\n"
      "  pgdba cluster config set ttl=10 loop_wait=3\n"
      "  pgdba cluster config set postgresql.parameters.work_mem=8MB\n"
      "  pgdba cluster config set postgresql.parameters.work_mem=null\n"
      "  pgdba cluster config set pooler.default_pool_size=50\n"
      "  pgdba cluster config set --file changes.yml --dry-run");
  add_config_tune(*config, parsed);
  config->allow_extras();
  set->callback(
      [options, &parsed] { parsed.run = [options](CommandContext& context) { return ops::config_set(context, *options); }; });
}

}  // namespace

void add_cluster_commands(CLI::App& app, Parsed& parsed) {
  CLI::App* group = app.add_subcommand("cluster", "Manage any pgdba or Patroni cluster: switchover, failover, restart, configuration");
  add_connect(*group, parsed);
  add_registry(*group, parsed);
  add_status(*group, parsed);
  add_history(*group, parsed);
  add_move(*group, parsed, false);
  add_move(*group, parsed, true);
  static constexpr MembersText kMembers[] = {
      {"restart", "Restart PostgreSQL on members, replicas first and one at a time", ops::restart,
       "Examples:\n  pgdba cluster restart pg-replica-1\n  pgdba cluster restart --pending --yes"},
      {"reload", "Reload the configuration on members and wait for the effect", ops::reload, "Example:\n  pgdba cluster reload"},
      {"reinit", "Delete a replica's data and clone it again", ops::reinit, "Example:\n  pgdba cluster reinit pg-replica-1"}};
  for (const MembersText& text : kMembers) add_members(*group, parsed, text);
  add_upgrade_command(*group, parsed);
  add_recover(*group, parsed);
  add_site_commands(*group, parsed);
  add_pause(*group, parsed, true);
  add_pause(*group, parsed, false);
  add_config(*group, parsed);
  add_description_commands(*group, parsed);
  add_set_password(*group, parsed);
  add_rotate_passwords(*group, parsed);
  group->allow_extras();
  group->footer(
      "Examples:\n  pgdba cluster connect --name prod --patroni-url http://db1:8008\n  pgdba cluster status --name "
      "prod\n  pgdba cluster switchover --name prod");
}

}  // namespace pgdba::cli
