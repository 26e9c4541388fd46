// `pgdba node monitoring`: its options and its output.
#include <fmt/format.h>

#include <CLI/CLI.hpp>
#include <memory>

#include "cli/arguments.h"
#include "deploy/node_monitoring.h"

namespace pgdba::cli {

namespace {

void print_scrape_config(const Terminal& terminal, const deploy::ScrapeConfig& config, const Done& done, bool changed) {
  wire::JsonValue out, targets;
  Table table({"JOB", "HOST", "URL"});
  for (const deploy::ScrapeTarget& target : config.targets) {
    targets.add(wire::JsonValue().set("job", target.job).set("host", target.host).set("url", target.url()));
    table.row({{target.job}, {target.host}, {target.url()}});
  }
  if (!terminal.structured()) {
    terminal.data(terminal.table() ? config.yaml : table.tsv());
    terminal.say(
        fmt::format("If Prometheus runs on another machine, copy {} and {} to it.", config.ca_file, config.rules_file));
    return;
  }
  out.set("schema_version", 1).set("done", done.has_value()).set("changed", changed).set("targets", targets);
  out.set("ca_file", config.ca_file).set("rules_file", config.rules_file).set("prometheus_config", config.yaml);
  if (!done)
    out.set("exit", static_cast<int>(done.error().exit)).set("error", done.error().text).set("next", done.error().next);
  terminal.show(out);
}

template <bool enabled>
Done change_monitoring(CommandContext& context, const deploy::NodeOptions& options) {
  deploy::MonitoringChange change;
  Done done = deploy::set_monitoring(context, options, enabled, change);
  if (change.config) print_scrape_config(context.terminal, *change.config, done, change.changed);
  return done;
}

Done show_scrape_config(CommandContext& context, const deploy::NodeOptions& options) {
  const auto config = deploy::scrape_config(options);
  if (!config) return std::unexpected(config.error());
  print_scrape_config(context.terminal, *config, Exit::done, false);
  return Exit::done;
}

}  // namespace

void add_monitoring_commands(CLI::App& node, Parsed& parsed) {
  CLI::App* group = node.add_subcommand("monitoring", "Enable or disable Prometheus metrics on all hosts");
  group->footer("Example, on one data server:\n  sudo pgdba node monitoring enable > prometheus.yml");
  const auto options = std::make_shared<deploy::NodeOptions>();
  options->timeout_s = 45;
  const auto define = [&](const char* name, const char* about,
                          Done (*run)(CommandContext&, const deploy::NodeOptions&)) {
    CLI::App* command = group->add_subcommand(name, about);
    command->callback([options, run, &parsed] {
      parsed.run = [options, run](CommandContext& context) { return run(context, *options); };
    });
    command->add_option("--cluster", options->cluster, "Cluster name; optional if the server belongs to only one")
        ->type_name("NAME");
    add_output(*command, parsed);
    return command;
  };
  for (CLI::App* command :
       {define("enable", "Start the exporters, open the metrics ports and print a prometheus.yml",
               change_monitoring<true>),
        define("disable", "Stop the exporters and close the metrics ports", change_monitoring<false>)}) {
    command->add_option("--timeout", options->timeout_s, "Seconds to wait for all hosts (default: 45)")
        ->check(CLI::Range(0.0, 1e6))
        ->type_name("S");
    add_consent(*command, parsed);
  }
  define("config", "Print the prometheus.yml for the current hosts", show_scrape_config);
}

}  // namespace pgdba::cli
