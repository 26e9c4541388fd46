// `pgdba import`: its options and its output.
#include <fmt/format.h>

#include <CLI/CLI.hpp>
#include <memory>

#include "cli/arguments.h"
#include "ops/import/import.h"

namespace pgdba::cli {

namespace {

wire::JsonValue import_json(const Terminal& terminal, const ops::ImportStatus& status) {
  wire::JsonValue out, problems = wire::JsonValue::list();
  for (const std::string& problem : status.problems) problems.add(terminal.qualify(problem));
  out.set("schema_version", 1).set("application", status.app).set("source", status.source).set("phase", status.phase);
  out.set("tables", status.tables).set("copied_tables", status.copied_tables);
  out.set("bytes", status.bytes).set("copied_bytes", status.copied_bytes);
  out.set("lag_bytes", status.lag_bytes).set("retained_wal_bytes", status.retained_wal_bytes);
  out.set("source_read_only", status.source_read_only).set("pause_ms", status.pause_ms);
  return out.set("problems", problems).set("next", terminal.qualify(status.next));
}

std::vector<std::pair<std::string, std::string>> import_lines(const ops::ImportStatus& status) {
  const auto size = [](int64_t bytes) { return human_bytes(static_cast<uint64_t>(std::max<int64_t>(bytes, 0))); };
  std::vector<std::pair<std::string, std::string>> out = {
      {"application", status.app},
      {"source", status.source + (status.source_read_only ? " (read-only)" : "")},
      {"phase", status.phase}};
  if (status.tables)
    out.emplace_back("copied", fmt::format("{} of {} tables, {} of {}", *status.copied_tables, *status.tables,
                                           size(*status.copied_bytes), size(*status.bytes)));
  if (status.lag_bytes) out.emplace_back("lag", size(*status.lag_bytes));
  if (status.retained_wal_bytes) out.emplace_back("retained WAL", size(*status.retained_wal_bytes));
  if (status.pause_ms) out.emplace_back("write pause", human_seconds(static_cast<double>(*status.pause_ms) / 1000));
  for (const std::string& problem : status.problems) out.emplace_back("problem", problem);
  return out;
}

template <auto operation>
Done print_import(CommandContext& context, const ops::ImportOptions& options) {
  const Outcome<ops::ImportStatus> status = operation(context, options);
  if (!status) return std::unexpected(status.error());
  const Terminal& terminal = context.terminal;
  if (terminal.dry_run()) return Exit::done;
  if (terminal.structured()) {
    terminal.show(import_json(terminal, *status));
  } else {
    std::string text;
    Table table({"FIELD", "VALUE"});
    for (const auto& [label, value] : import_lines(*status)) {
      text += fmt::format("{:<14}{}\n", label, terminal.qualify(value));
      table.row({{label}, {terminal.qualify(value)}});
    }
    terminal.data(terminal.table() ? text : table.tsv());
    terminal.say("next: " + status->next);
  }
  return status->problems.empty() ? Exit::done : Exit::failed;
}

Done import_dump_file(CommandContext& context, const ops::ImportOptions& options) {
  if (options.source.empty())
    return give_up(Exit::usage,
                   "pgdba import needs a dump file, or one of the commands start, status, cutover and abort",
                   "pgdba import --help");
  return print_import<ops::import_file>(context, options);
}

void add_seconds(CLI::App& command, const char* name, double& value, const char* about, double least = 1) {
  command.add_option(name, value, fmt::format("{} (default: {})", about, value))
      ->check(CLI::Range(least, 1e6))
      ->type_name("S");
}

void add_start_options(CLI::App& start, ops::ImportOptions& options) {
  start.add_option("url", options.source, "postgresql://USER@HOST:PORT/DATABASE; omit it to continue an import")
      ->type_name("URL");
  start
      .add_option("--role-passwords", options.role_passwords_file,
                  "Keep the passwords in this file, with lines ROLE:PASSWORD")
      ->type_name("FILE");
  CLI::Option* offline =
      start.add_flag("--offline", options.offline, "Stop writes, and move the database by dump and restore");
  start
      .add_option("--keyless", options.keyless,
                  "For tables without a key: set REPLICA IDENTITY FULL, or copy them during the write pause")
      ->check(CLI::IsMember({"full", "copy"}).description(""))
      ->type_name("full|copy")
      ->excludes(offline);
}

}  // namespace

void add_import_commands(CLI::App& app, Parsed& parsed) {
  CLI::App* group = app.add_subcommand("import", "Move a database from another server, or load a dump");
  group->footer(
      "Examples:\n  pgdba import start postgresql://shop@db.example.com/shop --app shop --dry-run\n"
      "  pgdba import status\n  pgdba import cutover\n  pgdba import shop.dump --app shop\n\n"
      "The source's password is read from --password-file, PGDBA_SOURCE_PASSWORD or a prompt.");
  group->require_subcommand(0, 1);
  const auto options = std::make_shared<ops::ImportOptions>();
  const auto define = [&](CLI::App* command,
                          const std::function<Done(CommandContext&, const ops::ImportOptions&)>& run) {
    command->callback([options, run, command, &parsed] {
      if (command->get_subcommands().empty())
        parsed.run = [options, run](CommandContext& context) { return run(context, *options); };
    });
    command->add_option("--app", options->app, "Name of the new database and its owner")->type_name("APP");
    if (command != group)
      command->add_option("--password-file", options->password_file, "Read the source's password from this file")
          ->type_name("FILE");
    add_target(*command, options->target, true);
    add_output(*command, parsed);
    return command;
  };
  CLI::App* start = define(group->add_subcommand("start", "Check the source, copy the database and keep it current"),
                           print_import<ops::import_start>);
  CLI::App* status = define(group->add_subcommand("status", "Show the progress and problems of an import"),
                            print_import<ops::import_status>);
  CLI::App* cutover = define(group->add_subcommand("cutover", "Compare the contents, and move writes to the cluster"),
                             print_import<ops::import_cutover>);
  CLI::App* abort = define(group->add_subcommand("abort", "Drop the copy, and restore the source"), ops::import_abort);
  define(group, import_dump_file);
  group->add_option("file", options->source, "A dump in the custom or directory format of pg_dump")->type_name("FILE");
  add_start_options(*start, *options);
  add_watch(*status, parsed);
  for (CLI::App* command : {group, start, cutover, abort}) add_consent(*command, parsed);
  for (CLI::App* command : {group, start, cutover}) {
    command->add_option("-j,--jobs", options->jobs, "Connections for dumps, index builds and checksums (default: 4)")
        ->check(CLI::Range(1, 64))
        ->type_name("N");
    add_seconds(*command, "--timeout", options->timeout_s, "Seconds to wait without progress");
  }
  add_seconds(*cutover, "--max-pause", options->max_pause_s, "Return to the source after a write pause this long");
  add_seconds(*cutover, "--observe", options->observe_s, "Seconds to watch the source for late writes", 0);
  abort->add_flag("--force", options->force, "Do not contact the source");
}

}  // namespace pgdba::cli
