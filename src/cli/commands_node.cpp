#include "cli/commands_node.h"

#include <CLI/CLI.hpp>
#include <memory>

namespace pgdba::cli {

namespace {

template <auto operation>
Done print_join_command(CommandContext& context, const deploy::NodeOptions& options) {
  const Outcome<std::string> line = operation(context, options);
  if (!line) return std::unexpected(line.error());
  if (!line->empty()) context.terminal.data(*line + "\n");
  return Exit::done;
}

template <auto operation>
Done print_setup(CommandContext& context, const deploy::NodeOptions& options) {
  const Outcome<deploy::ServerSetup> setup = operation(context, options);
  if (!setup) return std::unexpected(setup.error());
  const Terminal& terminal = context.terminal;
  const std::string& line = setup->join_command;
  if (terminal.structured() && !terminal.dry_run()) {
    wire::JsonValue out;
    out.set("schema_version", 1).set("done", true).set("changed", setup->changed);
    terminal.show(out.set("join_command", line.empty() ? wire::JsonValue() : wire::JsonValue(line)));
  } else if (!line.empty()) {
    terminal.data(line + "\n");
  }
  return Exit::done;
}

void add_self(CLI::App& command, deploy::NodeOptions& options, Parsed& parsed) {
  command.add_option("--name", options.name, "Name of this server (default: its host name)")->type_name("NAME");
  command
      .add_option("--address", options.address,
                  "IP address or DNS name by which others reach this server (default: its only address)")
      ->type_name("HOST");
  command
      .add_option("--pg-bin-dir", options.pg_bin_dir,
                  "PostgreSQL binary directory (default: newest tested version found)")
      ->type_name("DIR");
  add_node_timeout(command, options);
  add_consent(command, parsed);
}

void add_role(CLI::App& command, deploy::NodeOptions& options) {
  command
      .add_option("--role", options.role,
                  "Role of the new host: data (default), witness (only etcd) or pooler (only a pooler)")
      ->check(CLI::IsMember({"data", "witness", "pooler"}))
      ->type_name("ROLE");
}

void add_repair_commands(CLI::App& group, Parsed& parsed) {
  CLI::App* command = nullptr;
  auto leave = add_node_command(group, parsed, "leave", "Remove this server, or a failed one, from its cluster",
                                deploy::node_leave, command);
  command->add_option("server", leave->server, "Permanently lost server to remove (default: this server)")
      ->type_name("SERVER");
  auto replace = add_node_command(group, parsed, "replace",
                                  "Remove a failed server and print the join command for its replacement",
                                  print_join_command<deploy::node_replace>, command);
  command->add_option("server", replace->server, "Name of the failed server")->type_name("SERVER")->required();
  auto alone = add_node_command(group, parsed, "recover",
                                "Continue with only this server after permanently losing a majority of servers",
                                print_join_command<deploy::node_recover>, command);
  auto rebuild =
      add_node_command(group, parsed, "rebuild-etcd", "Create a new etcd cluster after most members lost their data",
                       deploy::node_rebuild_etcd, command);
  auto address = add_node_command(group, parsed, "set-address", "Adopt a new address of this server and keep its data",
                                  deploy::node_set_address, command);
  command
      ->add_option("--address", address->address,
                   "New IP address or DNS name (default: the server's DNS name, or its only address)")
      ->type_name("HOST");
  auto reset = add_node_command(group, parsed, "reset", "Prepare a removed or copied server to join again",
                                deploy::node_reset, command);
  command->add_flag("--delete-data", reset->delete_data, "Delete the data and settings instead of renaming them");
  command->add_flag("--separate", reset->separate, "On a copy of a server, prepare its data for a separate cluster")
      ->excludes("--delete-data");
  for (const auto& [name, options] : {std::pair{"leave", leave},
                                      {"replace", replace},
                                      {"recover", alone},
                                      {"rebuild-etcd", rebuild},
                                      {"set-address", address},
                                      {"reset", reset}}) {
    command = group.get_subcommand(name);
    add_node_cluster(*command, *options);
    add_node_timeout(*command, *options);
    add_consent(*command, parsed);
  }
}

void add_create_command(CLI::App& group, Parsed& parsed) {
  CLI::App* command = nullptr;
  auto create = add_node_command(group, parsed, "create", "Create a cluster with this server as its first node",
                                 print_setup<deploy::node_create>, command);
  command->add_option("--cluster", create->cluster, "Cluster name; required without --standby-of")->type_name("NAME");
  command
      ->add_option("--data-dir", create->data_dir,
                   "Data directory of a stopped PostgreSQL server to adopt as the first node, with its data")
      ->type_name("DIR");
  command
      ->add_option("--standby-of", create->token,
                   "Create a second site with a token from `node token --standby`; - reads it from standard input")
      ->type_name("TOKEN")
      ->check([](const std::string& text) { return text.empty() ? "the token is empty" : ""; })
      ->excludes("--data-dir");
  command
      ->add_flag("--allow-collation-mismatch", create->allow_collation_mismatch,
                 "Continue even if libc or ICU collation versions differ from the first site's")
      ->needs("--standby-of");
  command->add_flag(
      "--require-tls", create->require_tls,
      "Require TLS from other machines; this is the default, except that a second site follows the first");
  command
      ->add_option("--service-name", create->service_names,
                   "DNS name to include in every pooler's certificate; can be repeated")
      ->type_name("NAME")
      ->allow_extra_args(false);
  add_self(*command, *create, parsed);
}

}  // namespace

std::shared_ptr<deploy::NodeOptions> add_node_command(CLI::App& group, Parsed& parsed, const char* name,
                                                      const char* about, NodeCommand run, CLI::App*& command) {
  auto options = std::make_shared<deploy::NodeOptions>();
  command = group.add_subcommand(name, about);
  command->callback([options, run, &parsed] {
    parsed.run = [options, run](CommandContext& context) { return run(context, *options); };
  });
  add_output(*command, parsed);
  return options;
}

void add_node_timeout(CLI::App& command, deploy::NodeOptions& options) {
  command.add_option("--timeout", options.timeout_s, "Seconds to wait for completion (default: 90)")
      ->check(CLI::Range(0.0, 1e6))
      ->type_name("S");
}

void add_node_cluster(CLI::App& command, deploy::NodeOptions& options) {
  command.add_option("--cluster", options.cluster, "Cluster name; optional if the server belongs to only one")
      ->type_name("NAME");
}

void add_node_commands(CLI::App& app, Parsed& parsed) {
  CLI::App* group = app.add_subcommand("node", "Create, join or leave a cluster of several servers");
  group->footer(
      "Three servers:\n  db1$ sudo pgdba node create --cluster prod     prints the join command for the other servers\n"
      "  db2$ sudo pgdba node join pgdba1.…\n  db3$ sudo pgdba node join pgdba1.…");
  CLI::App* command = nullptr;
  add_create_command(*group, parsed);
  auto join = add_node_command(*group, parsed, "join", "Add this server to the cluster that issued the token",
                               print_setup<deploy::node_join>, command);
  command
      ->add_option("token", join->token,
                   "Token printed by `node create` or `node token`; - reads it from standard input")
      ->type_name("TOKEN")
      ->required();
  command->add_flag("--allow-collation-mismatch", join->allow_collation_mismatch,
                    "Join even if libc or ICU collation versions differ from the cluster's");
  add_role(*command, *join);
  add_self(*command, *join, parsed);
  auto token = add_node_command(*group, parsed, "token", "Print a join command for another server, valid for one hour",
                                print_join_command<deploy::node_token>, command);
  command
      ->add_option("--servers", token->servers, "Number of servers that can join with the token, 1 to 20 (default: 1)")
      ->check(CLI::Range(1, 20))
      ->type_name("N");
  add_role(*command, *token);
  command->add_flag("--standby", token->standby, "Print the command that creates a second site instead")
      ->excludes("--role", "--servers");
  add_node_cluster(*command, *token);
  auto list = add_node_command(*group, parsed, "list",
                               "List all servers: PostgreSQL and etcd state, token issuers, certificate expiry",
                               node_list, command);
  add_node_cluster(*command, *list);
  auto status =
      add_node_command(*group, parsed, "status", "Show this server's role and file locations", node_status, command);
  add_node_cluster(*command, *status);
  auto start =
      add_node_command(*group, parsed, "start", "Start the stopped services on this server; systemd does this at boot",
                       deploy::node_start, command);
  add_node_cluster(*command, *start);
  add_node_timeout(*command, *start);
  auto stop =
      add_node_command(*group, parsed, "stop", "Stop all services on this server; a leader performs a switchover first",
                       ops::node_stop, command);
  add_node_cluster(*command, *stop);
  add_node_timeout(*command, *stop);
  add_consent(*command, parsed);
  add_repair_commands(*group, parsed);
  add_monitoring_commands(*group, parsed);
  add_service_name_commands(*group, parsed);
}

}  // namespace pgdba::cli
