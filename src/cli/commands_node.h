// The definitions that the groups of `pgdba node` commands share.
#pragma once

#include <functional>
#include <memory>

#include "cli/arguments.h"
#include "deploy/node_commands.h"

namespace pgdba::cli {

using NodeCommand = std::function<Done(CommandContext&, const deploy::NodeOptions&)>;

// Sets `command` to the new subcommand, and returns the options with which it will run.
std::shared_ptr<deploy::NodeOptions> add_node_command(CLI::App& group, Parsed& parsed, const char* name,
                                                      const char* about, NodeCommand run, CLI::App*& command);
void add_node_cluster(CLI::App& command, deploy::NodeOptions& options);  // --cluster
void add_node_timeout(CLI::App& command, deploy::NodeOptions& options);  // --timeout

void add_service_name_commands(CLI::App& node, Parsed& parsed);

}  // namespace pgdba::cli
