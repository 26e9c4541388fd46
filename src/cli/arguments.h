// From argv to one command. Everything of CLI11 stays in arguments.cpp and commands_*.cpp: its exit codes and its
// answers to mistakes are not ours.
#pragma once

#include <functional>
#include <string>

#include "cli/commands.h"

namespace CLI {
class App;
class Option;
}

namespace pgdba::cli {

// What the parser fills in. `run` is set by the subcommand that was given.
struct Parsed {
  TerminalOptions terminal;
  std::optional<double> watch_s;  // repeat until interrupted
  std::function<Done(CommandContext&)> run;
};

// Commands with their own argument parsers, dispatched in main.cpp. They must not be CLI11 subcommands: `pgdba kill pooler`
// would then be parsed as two commands.
struct ServiceCommand {
  const char* name;
  const char* about;
};
inline constexpr ServiceCommand kServiceCommands[] = {
    {"agent", "Run the agent of one node, configured by a patroni.yml"},
    {"pooler", "Run the connection pooler, configured by a pgbouncer.ini"}};

// The placeholder for an option's value in help and man pages; empty for a flag.
std::string value_placeholder(const CLI::Option& option);

void add_top(CLI::App& app, Parsed& parsed);
void add_config_tune(CLI::App& config, Parsed& parsed);
void add_local_commands(CLI::App& app, Parsed& parsed);    // up down status doctor report env psql logs stop start kill freeze thaw
void add_cluster_commands(CLI::App& app, Parsed& parsed);  // cluster …
void add_upgrade_command(CLI::App& group, Parsed& parsed);
void add_description_commands(CLI::App& group, Parsed& parsed);  // export, diff, apply
void add_site_commands(CLI::App& group, Parsed& parsed);
void add_rotate_passwords(CLI::App& group, Parsed& parsed);

void add_node_commands(CLI::App& app, Parsed& parsed);     // node …
void add_monitoring_commands(CLI::App& node, Parsed& parsed);
void add_app_commands(CLI::App& app, Parsed& parsed);
void add_import_commands(CLI::App& app, Parsed& parsed);
void add_backup_commands(CLI::App& app, Parsed& parsed);   // backup … and restore

// Options that many commands share.
void add_output(CLI::App& command, Parsed& parsed);                      // -o, --color
void add_watch(CLI::App& command, Parsed& parsed);                       // --watch[=S], for commands that only read
void add_consent(CLI::App& command, Parsed& parsed);                     // --yes, --dry-run
void add_target(CLI::App& command, deploy::TargetOptions& target, bool by_url);  // --name, and --patroni-url, --cacert
CLI::App* add_status(CLI::App& parent, Parsed& parsed);                  // twice: `status` and `cluster status`

}  // namespace pgdba::cli
