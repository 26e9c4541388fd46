// `pgdba app`: its options and its output.
#include <fmt/format.h>

#include <CLI/CLI.hpp>
#include <memory>

#include "cli/arguments.h"
#include "ops/app/app.h"
#include "os/files.h"

namespace pgdba::cli {

namespace {

struct AppArguments : ops::AppOptions {
  bool jdbc = false, replica = false;
};

wire::JsonValue app_field(const std::string& text) {
  return text.empty() ? wire::JsonValue() : wire::JsonValue(text);
}

wire::JsonValue app_access_json(const Terminal& terminal, const std::string& name, const ops::AppAccess& access) {
  wire::JsonValue out, roles;
  for (const ops::AppLogin& login : access.logins) {
    wire::JsonValue role;
    role.set("name", login.role).set("read_only", login.read_only).set("password", app_field(login.password.reveal()));
    roles.add(
        role.set("url", login.url).set("replica_url", app_field(login.replica_url)).set("jdbc_url", login.jdbc_url));
  }
  out.set("schema_version", 1).set("done", !access.unverified).set("database", name).set("roles", roles);
  out.set("ca_file", app_field(access.ca_file))
      .set("ca_certificate", app_field(os::read_file(access.ca_file).value_or("")));
  if (const auto& failure = access.unverified)
    out.set("exit", static_cast<int>(failure->exit))
        .set("error", failure->text)
        .set("next", terminal.qualify(failure->next));
  return out;
}

template <auto operation>
Done print_app_access(CommandContext& context, const AppArguments& options) {
  const Outcome<ops::AppAccess> access = operation(context, options);
  if (!access) return std::unexpected(access.error());
  const Terminal& terminal = context.terminal;
  if (terminal.dry_run()) return Exit::done;
  std::string text = fmt::format("database     {}\n", options.name);
  Table table({"ROLE", "PASSWORD", "URL", "REPLICA URL", "JDBC URL"});
  bool has_password = false;
  for (const ops::AppLogin& login : access->logins) {
    has_password = has_password || !login.password.empty();
    table.row({{login.role}, {login.password.reveal()}, {login.url}, {login.replica_url}, {login.jdbc_url}});
    text += fmt::format("\nrole         {} ({})\n", login.role, login.read_only ? "read-only" : "owner");
    for (const auto& [label, value] : {std::pair{"password", login.password.reveal()},
                                       {"URL", login.url},
                                       {"replica URL", login.replica_url},
                                       {"JDBC URL", login.jdbc_url}}) {
      if (!value.empty()) text += fmt::format("{:<13}{}\n", label, value);
    }
  }
  if (terminal.structured()) {
    terminal.show(app_access_json(terminal, options.name, *access).set("changed", access->changed));
  } else {
    terminal.data(terminal.table() ? text : table.tsv());
  }
  if (has_password) terminal.say("Save each password now; it cannot be shown again.");
  if (!access->ca_file.empty())
    terminal.say(
        fmt::format("Copy the CA certificate {} to the application's host, and set sslrootcert to its path there.",
                    access->ca_file));
  if (access->unverified) return std::unexpected(*access->unverified);
  return Exit::done;
}

Done print_app_url(CommandContext& context, const AppArguments& options) {
  const auto access = ops::app_url(context, options);
  if (!access) return std::unexpected(access.error());
  const ops::AppLogin& login = access->logins.front();
  const std::string& url = options.jdbc ? login.jdbc_url : options.replica ? login.replica_url : login.url;
  if (url.empty())
    return give_up(
        Exit::refused,
        fmt::format("there is no replica URL: no pooler is registered, or a database is named {}_ro", options.name),
        "the same command without --replica");
  if (context.terminal.structured()) {
    context.terminal.show(app_access_json(context.terminal, options.name, *access).set("url", url));
  } else {
    context.terminal.data(url + "\n");
  }
  return Exit::done;
}

Done print_app_list(CommandContext& context, const AppArguments& options) {
  const auto apps = ops::app_list(context, options);
  if (!apps) return std::unexpected(apps.error());
  wire::JsonValue items = wire::JsonValue::list();
  Table table({"NAME", "READ-ONLY ROLE", "STATE"});
  for (const auto& [name, reader, state] : *apps) {
    items.add(wire::JsonValue().set("name", name).set("read_only_role", app_field(reader)).set("state", state));
    table.row({{name, Tint::bold}, {reader}, {state}});
  }
  const Terminal& terminal = context.terminal;
  if (terminal.structured()) {
    terminal.show(wire::JsonValue().set("schema_version", 1).set("applications", items));
  } else if (terminal.table() && apps->empty()) {
    terminal.say("the cluster has no applications; next: pgdba app create NAME");
  } else {
    terminal.data(terminal.table() ? table.render(terminal) : table.tsv());
  }
  return Exit::done;
}

}  // namespace

void add_app_commands(CLI::App& app, Parsed& parsed) {
  CLI::App* group = app.add_subcommand("app", "Create databases and roles for applications");
  group->footer(
      "Examples:\n  pgdba app create shop --read-only     a database, its owner and a read-only role\n"
      "  psql \"$(pgdba app url shop)\"\n  pgdba app rotate shop");
  group->require_subcommand(0, 1);  // an application can be named "list"
  const auto options = std::make_shared<AppArguments>();
  const auto define = [&](const char* name, const char* about, Done (*run)(CommandContext&, const AppArguments&)) {
    CLI::App* command = group->add_subcommand(name, about);
    command->callback([options, run, &parsed] {
      parsed.run = [options, run](CommandContext& context) { return run(context, *options); };
    });
    add_target(*command, options->target, true);
    add_output(*command, parsed);
    return command;
  };
  CLI::App* create = define("create", "Create a database and its owner, and print the password and URLs",
                            print_app_access<ops::app_create>);
  define("list", "List the applications", print_app_list);
  CLI::App* url = define("url", "Print the connection URL of an application, without its password", print_app_url);
  CLI::App* rotate = define("rotate", "Replace the password of an application and print the new one",
                            print_app_access<ops::app_rotate>);
  for (CLI::App* command : {create, url, rotate}) {
    command->add_option("application", options->name, "Name of the database and its owner")
        ->type_name("APP")
        ->required();
    command->add_flag(
        "--read-only", options->read_only,
        command == create ? "Also create the read-only role APP_ro" : "Use the read-only role instead of the owner");
    if (command == url) continue;
    command->add_option("--timeout", options->timeout_s, "Seconds to wait for each step (default: 30)")
        ->check(CLI::Range(1.0, 1e6))
        ->type_name("S");
    add_consent(*command, parsed);
  }
  create->add_option("--locale", options->locale, "Locale of the database (default: that of the cluster)")
      ->type_name("LOCALE");
  create->add_option("--icu-locale", options->icu_locale, "Sort text with this ICU locale, such as de-DE")
      ->type_name("LOCALE");
  create->add_flag("--createdb", options->createdb, "Allow the owner to create databases");
  create->add_flag("--route-reads", options->route_reads, "Let the pooler spread harmless reads over the replicas");
  create->add_option("--password-file", options->password_file, "Read the owner's password from this file")
      ->type_name("FILE");
  CLI::Option* jdbc = url->add_flag("--jdbc", options->jdbc, "Print the JDBC URL");
  url->add_flag("--replica", options->replica, "Print the URL that connects to a replica")->excludes(jdbc);
}

}  // namespace pgdba::cli
