#include "cli/arguments.h"

#include <fmt/format.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <iostream>
#include <memory>
#include <set>
#include <thread>

#include "base/postgres_versions.h"
#include "base/text.h"
#include "base/version.h"
#include "cli/main.h"
#include "cli/manual.h"
#include "net/log.h"

namespace pgdba::cli {

namespace {

constexpr const char* kAbout =
    "Highly available PostgreSQL with automatic failover, connection pooling and backups.\n"
    "Creates a local cluster with one command, and manages any pgdba or Patroni cluster.";

constexpr const char* kExamples =
    "Getting started:\n"
    "  pgdba up                            start three PostgreSQL nodes and three etcd members on 127.0.0.1\n"
    "  pgdba up --docker                   the same in containers; the commands below also work there\n"
    "  eval \"$(pgdba env)\" && psql         connect to the current leader\n"
    "  pgdba status --watch                show roles and replication lag\n"
    "  pgdba kill primary                  test a failover; `pgdba start` restarts the node\n"
    "  pgdba cluster switchover            change the leader without losing a write\n"
    "  pgdba down --purge                  delete the cluster and its data\n"
    "\n"
    "Managing an existing cluster:\n"
    "  pgdba cluster connect --name prod --patroni-url http://db1:8008\n"
    "\n"
    "Exit codes: 0 success, 1 failure, 2 usage error, 3 refused as unsafe, 4 timed out, 5 unreachable, 6 partial success;\n"
    "            cluster diff: 7 drift; status --check: 0, 1, 2, 3 as for a Nagios plugin.\n"
    "`pgdba COMMAND --help` has examples for each command.";

// CLI11's help without its notation for validators, negated flags and dependencies between options.
class HelpFormatter : public CLI::Formatter {
 public:
  std::string make_option_name(const CLI::Option* option, bool positional) const override {
    if (positional) return CLI::Formatter::make_option_name(option, true);
    std::vector<std::string> names;
    for (const std::string& name : option->get_snames()) names.push_back("-" + name);
    for (const std::string& name : option->get_lnames()) names.push_back("--" + name);
    return join(names, ", ");
  }

  std::string make_option_opts(const CLI::Option* option) const override {
    const std::string value = value_placeholder(*option);
    return value.empty() || option->get_positional() ? std::string() : " " + value;
  }

  std::string make_option_desc(const CLI::Option* option) const override {
    return option->get_description() + (option->get_required() ? " (required)" : "") +
           related("; requires ", option->get_needs()) + related("; conflicts with ", option->get_excludes());
  }

  // The task headings are indented because tests/released/cli_surface.py reads the commands from one section.
  std::string make_subcommands(const CLI::App* app, CLI::AppFormatMode mode) const override {
    std::string out = CLI::Formatter::make_subcommands(app, mode);
    if (app->get_parent() != nullptr) return out;
    out += "\n Run a service:\n";
    for (const ServiceCommand& service : kServiceCommands)
      out += fmt::format("  {:<{}}{}\n", service.name, get_column_width() - 2, service.about);
    return "\nSubcommands:" + out;
  }

 private:
  static std::string related(const std::string& prefix, const std::set<CLI::Option*>& options) {
    std::vector<std::string> names;
    for (const CLI::Option* option : options)
      names.push_back(option->get_positional() ? "the " + option->get_name() + " argument" : option->get_name());
    std::ranges::sort(names);
    return names.empty() ? std::string() : prefix + join(names, ", ");
  }
};

// Called after all commands are added, because a new subcommand inherits the group of its parent.
void group_by_task(CLI::App& app) {
  auto group = [&app](const std::string& task, std::initializer_list<const char*> names) {
    for (const char* name : names) app.get_subcommand(std::string(name))->group(" " + task);
  };
  group("Create and manage clusters", {"up", "down", "cluster", "node"});
  group("Monitor and diagnose", {"status", "top", "doctor", "report", "ui", "logs"});
  group("Connect", {"env", "psql", "app", "import"});
  group("Stop and start services, and test failures", {"stop", "start", "kill", "freeze", "thaw"});
  group("Back up and restore", {"backup", "restore"});
}

std::vector<std::string> names_of(const CLI::App& app) {
  std::vector<std::string> out;
  for (const CLI::App* command : app.get_subcommands([](const CLI::App*) { return true; })) {
    if (!command->get_name().empty() && !command->get_group().empty()) out.push_back(command->get_name());
  }
  if (app.get_parent() == nullptr) {
    for (const ServiceCommand& service : kServiceCommands) out.emplace_back(service.name);
  }
  return out;
}

std::vector<std::string> flags_of(const CLI::App& app) {
  std::vector<std::string> out;
  for (const CLI::Option* option : app.get_options()) {
    for (const std::string& name : option->get_lnames()) out.push_back("--" + name);
  }
  return out;
}

const CLI::App* deepest(const CLI::App& app) {
  const CLI::App* at = &app;
  while (!at->get_subcommands().empty()) at = at->get_subcommands().back();
  return at;
}

std::string path_of(const CLI::App& app, const CLI::App* at) {
  std::string out;
  for (; at && at != &app; at = at->get_parent()) out = at->get_name() + (out.empty() ? "" : " ") + out;
  return out.empty() ? "pgdba" : "pgdba " + out;
}

int usage_error(const std::string& text, const std::string& next) {
  Terminal({}).failure({Exit::usage, text, next});
  return static_cast<int>(Exit::usage);
}

// A group without a command, or with an unknown one.
int which_command(const CLI::App& app, const CLI::App* group, const std::vector<std::string>& extras) {
  std::string path = path_of(app, group);
  std::vector<std::string> names = names_of(*group);
  if (extras.empty())
    return usage_error(fmt::format("missing command; {} accepts: {}", path, join(names, ", ")),
                       group == &app ? "pgdba up   or   pgdba --help" : path + " --help");
  if (extras.front().starts_with("-")) {
    auto guess = nearest(extras.front(), flags_of(*group));
    return usage_error(
        fmt::format("unknown option {}{}", extras.front(), guess ? fmt::format("; did you mean {}?", *guess) : ""),
        path + " --help");
  }
  auto guess = nearest(extras.front(), names);
  std::string text = fmt::format("unknown command {}", extras.front());
  for (const CLI::App* inner : group->get_subcommands([](const CLI::App*) { return true; })) {
    if (std::ranges::count(names_of(*inner), extras.front()) == 0) continue;
    guess = inner->get_name() + " " + extras.front();
    if (inner->get_name() == "cluster") break;
  }
  if (guess)
    return usage_error(text + fmt::format("; did you mean {} {}?", path, *guess), fmt::format("{} {}", path, *guess));
  return usage_error(fmt::format("{}; {} accepts: {}", text, path, join(names, ", ")), path + " --help");
}

// CLI11 says "The following argument was not expected: --node".
int explain(const CLI::App& app, const CLI::ParseError& error) {
  const CLI::App* at = deepest(app);
  std::string path = path_of(app, at);
  std::string text = error.what();
  if (dynamic_cast<const CLI::ExtrasError*>(&error) != nullptr) {
    std::vector<std::string> extras = at->remaining();
    if (extras.empty()) extras = app.remaining(true);
    std::string first = extras.empty() ? text : extras.front();
    std::string name = first.substr(0, first.find('='));
    auto guess = nearest(name, flags_of(*at));
    if (!name.starts_with("-"))
      return usage_error(fmt::format("{} takes no argument {}", path, first), path + " --help");
    return usage_error(
        fmt::format("{} has no option {}{}", path, name, guess ? fmt::format("; did you mean {}?", *guess) : ""),
        path + " --help");
  }
  return usage_error(text, path + " --help");
}

int run_command(const Parsed& parsed, CommandContext& context) {
  log::set_level(log::Level::error);  // commands report their own progress
  context.terminal.begin();
  Done done = parsed.run(context);
  if (done) {
    if (*done == Exit::done) context.terminal.outcome({});
    return static_cast<int>(*done);
  }
  context.terminal.failure(done.error());
  context.terminal.outcome(done.error());
  return static_cast<int>(done.error().exit);
}

void collect_cluster_options(const CLI::App& command, const std::string& path, ClusterOptions& out) {
  const auto has_optional = [&command](const char* name) {
    const CLI::Option* option = command.get_option_no_throw(name);
    return option != nullptr && !option->get_required();
  };
  out[path] = ClusterOption::none;
  if (path.starts_with("pgdba node")) {  // there, --name is the name of the server
    if (has_optional("--cluster")) out[path] = ClusterOption::cluster;
  } else if (has_optional("--name")) {
    out[path] = has_optional("--patroni-url") ? ClusterOption::name_or_url : ClusterOption::name;
  }
  for (const CLI::App* inner : command.get_subcommands([](const CLI::App*) { return true; }))
    collect_cluster_options(*inner, path + " " + inner->get_name(), out);
}

// A command can fail with a hint before it has looked up its cluster.
void select_from_arguments(const CommandContext& context, const CLI::App& command, ClusterOption selector) {
  const auto value = [&command](const char* name) {
    const CLI::Option* option = command.get_option_no_throw(name);
    return option == nullptr || option->results().empty() ? std::string() : option->results().back();
  };
  if (command.get_option_no_throw("--cluster") != nullptr) return deploy::select_server_cluster(context, value("--cluster"));
  if (selector == ClusterOption::none) return;
  if (!value("--name").empty()) {
    deploy::select_cluster(context, value("--name"));
  } else if (const auto urls = client::parse_endpoints(value("--patroni-url")); urls && !urls->empty()) {
    context.on_select({{{}, join(*urls, ","), value("--cacert")}});
  }
}

int run(const CLI::App& app, const Parsed& parsed) {
  ClusterOptions commands;
  collect_cluster_options(app, "pgdba", commands);
  Terminal terminal(parsed.terminal, commands);
  CommandContext context(terminal, client::Registry::of_caller());
  select_from_arguments(context, *deepest(app), commands[path_of(app, deepest(app))]);
  if (!parsed.watch_s) return run_command(parsed, context);
  for (;;) {
    if (context.terminal.tty_out() && context.terminal.table()) context.terminal.data("\x1b[H\x1b[2J");
    run_command(parsed, context);
    std::this_thread::sleep_for(std::chrono::duration<double>(*parsed.watch_s));
  }
}

}  // namespace

std::string value_placeholder(const CLI::Option& option) {
  if (option.get_items_expected_max() == 0) return {};
  // CLI11 appends the range check, as in "S:FLOAT in [0 - 1e+06]". Other colons are ours: "HH:MM".
  const std::string name = option.get_type_name();
  const size_t range = name.find(" in [");
  return range == std::string::npos ? name : name.substr(0, name.rfind(':', range));
}

void add_output(CLI::App& command, Parsed& parsed) {
  static const std::map<std::string, Format> formats = {
      {"table", Format::table}, {"json", Format::json}, {"yaml", Format::yaml}, {"tsv", Format::tsv}};
  static const std::map<std::string, Colour> colours = {
      {"auto", Colour::automatic}, {"always", Colour::always}, {"never", Colour::never}};
  auto checked = [](const auto& words) {
    std::vector<std::string> names;
    for (const auto& [name, value] : words) names.push_back(name);
    return join(names, ", ");
  };
  command
      .add_option_function<std::string>(
          "-o,--output",
          [&parsed, checked](const std::string& word) {
            auto found = formats.find(word);
            if (found == formats.end())
              throw CLI::ValidationError("-o", fmt::format("{} is not one of {}", word, checked(formats)));
            parsed.terminal.format = found->second;
          },
          "Output format: table, json, yaml or tsv")
      ->type_name("FORMAT");
  command
      .add_option_function<std::string>(
          "--color",
          [&parsed, checked](const std::string& word) {
            auto found = colours.find(word);
            if (found == colours.end())
              throw CLI::ValidationError("--color", fmt::format("{} is not one of {}", word, checked(colours)));
            parsed.terminal.colour = found->second;
          },
          "Use color: auto (respects NO_COLOR), always or never")
      ->type_name("WHEN");
}

void add_watch(CLI::App& command, Parsed& parsed) {
  auto text = std::make_shared<std::string>();
  auto* option = command.add_option("--watch", *text, "Repeat every S seconds until interrupted (default: 2)")
                     ->expected(0, 1)
                     ->type_name("S");
  // Runs before the command's own callback.
  command.parse_complete_callback([text, option, &parsed] {
    if (option->count() == 0) return;
    char* end = nullptr;
    double seconds = text->empty() ? 2 : std::strtod(text->c_str(), &end);
    if (!text->empty() && (*end != '\0' || !(seconds > 0)))
      throw CLI::ValidationError("--watch", *text + " is not a positive number of seconds");
    parsed.watch_s = std::max(0.05, seconds);
  });
}

void add_consent(CLI::App& command, Parsed& parsed) {
  command.add_flag("-y,--yes", parsed.terminal.yes, "Answer yes to all prompts");
  command.add_flag("--dry-run", parsed.terminal.dry_run, "Run the checks and show the planned actions without changing anything");
}

void add_target(CLI::App& command, deploy::TargetOptions& target, bool by_url) {
  command.add_option("--name", target.name, "Cluster name; optional if only one is registered")->type_name("NAME");
  if (!by_url) return;
  command
      .add_option("--patroni-url", target.patroni_url,
                  "REST API URLs of one or more members of an unregistered cluster")
      ->type_name("URL[,URL]");
  command.add_option("--cacert", target.cacert, "CA certificates for verifying members over HTTPS")
      ->type_name("FILE");
}

int main(int argc, char** argv, std::string_view commit) {
  CLI::App app(kAbout, "pgdba");
  Parsed parsed;
  bool version = false;
  app.add_flag("-V,--version", version, "Print the version");
  app.footer(kExamples);
  app.formatter(std::make_shared<HelpFormatter>());
  app.get_formatter()->label("Positionals", "Arguments");
  app.get_formatter()->column_width(28);
  add_local_commands(app, parsed);
  add_cluster_commands(app, parsed);
  add_backup_commands(app, parsed);
  add_app_commands(app, parsed);
  add_import_commands(app, parsed);
  add_node_commands(app, parsed);
  add_manual(app, parsed);
  group_by_task(app);
  app.allow_extras();  // an unknown word is ours to explain; set last, for subcommands would inherit it
  try {
    app.parse(argc, argv);
  } catch (const CLI::CallForHelp&) {
    std::cout << app.help();
    return 0;
  } catch (const CLI::ParseError& error) {
    return explain(app, error);
  }
  if (version) {
    std::cout << fmt::format("pgdba {} (REST API, etcd keys and patroni.yml of Patroni {}; PostgreSQL {}) commit {}\n",
                             kVersion, kPatroniVersion, supported_pg_versions(), commit);
    return 0;
  }
  const CLI::App* at = deepest(app);
  if (!parsed.run) return which_command(app, at, at->remaining());
  for (const CLI::App* group = at; group != nullptr; group = group->get_parent()) {
    std::vector<std::string> unknown = group->remaining();
    if (group != &app) std::erase(unknown, "--");
    if (!unknown.empty()) return which_command(app, group, unknown);
  }
  return run(app, parsed);
}

}  // namespace pgdba::cli
