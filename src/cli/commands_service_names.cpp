// `pgdba node service-name`: its options and its output.
#include <CLI/CLI.hpp>
#include <memory>

#include "cli/commands_node.h"
#include "deploy/node_service_names.h"

namespace pgdba::cli {

namespace {

template <deploy::NameChange change>
Done run_service_name_change(CommandContext& context, const deploy::NodeOptions& options) {
  std::optional<deploy::ServiceNameReport> report;
  Done done = deploy::change_service_names(context, options, change, report);
  if (!report || !context.terminal.structured()) return done;
  wire::JsonValue out;
  out.set("schema_version", 1).set("done", done.has_value()).set("changed", report->changed);
  out.set("service_names", wire::JsonValue::List(report->names.begin(), report->names.end()));
  out.set("pending", wire::JsonValue::List(report->pending.begin(), report->pending.end()));
  if (!done)
    out.set("exit", static_cast<int>(done.error().exit)).set("error", done.error().text).set("next", done.error().next);
  context.terminal.show(out);
  return done;
}

Done print_service_names(CommandContext& context, const deploy::NodeOptions& options) {
  const auto names = deploy::list_service_names(options);
  if (!names) return std::unexpected(names.error());
  const Terminal& terminal = context.terminal;
  if (terminal.structured()) {
    const wire::JsonValue::List list(names->begin(), names->end());
    terminal.show(wire::JsonValue().set("schema_version", 1).set("service_names", list));
    return Exit::done;
  }
  for (const std::string& name : *names) terminal.data(name + "\n");
  if (names->empty())
    terminal.say("the cluster has no service name; to add one: sudo pgdba node service-name add NAME");
  return Exit::done;
}

}  // namespace

void add_service_name_commands(CLI::App& node, Parsed& parsed) {
  CLI::App* group = node.add_subcommand("service-name", "Manage the DNS names in the certificates of all poolers");
  group->footer(
      "Clients can use sslmode=verify-full with such a name. On one data server:\n"
      "  sudo pgdba node service-name add db.example.com");
  const auto define = [&](const char* name, const char* about, NodeCommand run, bool changes) {
    CLI::App* command = nullptr;
    const auto options = add_node_command(*group, parsed, name, about, std::move(run), command);
    add_node_cluster(*command, *options);
    if (!changes) return;
    command->add_option("name", options->service_names, "DNS names")->type_name("NAME")->required();
    add_node_timeout(*command, *options);
    add_consent(*command, parsed);
  };
  define("add", "Add names, and wait until every pooler presents them",
         run_service_name_change<deploy::NameChange::add>, true);
  define("remove", "Remove names, and wait until no pooler presents them",
         run_service_name_change<deploy::NameChange::remove>, true);
  define("list", "Print the service names", print_service_names, false);
}

}  // namespace pgdba::cli
