// `pgdba cluster export`, `diff` and `apply`: their options and their output.
#include <fmt/format.h>

#include <CLI/CLI.hpp>
#include <memory>

#include "base/text.h"
#include "cli/arguments.h"
#include "ops/description/apply.h"
#include "ops/description/cluster_survey.h"

namespace pgdba::cli {

namespace {

using ops::DescriptionComparison;
using ops::Difference;

wire::JsonValue differences_json(const std::vector<Difference>& differences) {
  const auto text_or_null = [](const std::string& text) { return text.empty() ? wire::JsonValue() : text; };
  wire::JsonValue out = wire::JsonValue::list();
  for (const auto& [path, current, wanted, note, host] : differences) {
    wire::JsonValue row;
    row.set("path", path).set("current", current).set("wanted", wanted);
    out.add(row.set("host", text_or_null(host)).set("note", text_or_null(note)));
  }
  return out;
}

wire::JsonValue comparison_json(const DescriptionComparison& found) {
  const auto texts = [](const std::vector<std::string>& all) { return wire::JsonValue::List(all.begin(), all.end()); };
  wire::JsonValue out;
  out.set("schema_version", 1).set("changes", differences_json(found.changes));
  out.set("overrides", differences_json(found.overrides)).set("kept", differences_json(found.kept));
  out.set("missing_slots", texts(found.missing_slots)).set("blockers", texts(found.blockers));
  return out.set("pending_restart", texts(found.pending_restart)).set("unchecked", texts(found.unchecked));
}

std::string difference_value(const wire::JsonValue& value) {
  if (value.is_null()) return "(not set)";
  const std::string* text = value.as_text();
  return text != nullptr && !text->empty() ? *text : wire::format_json_value(value, JsonStyle::spaced);
}

std::string difference_line(const Difference& difference, bool is_change) {
  std::string out = "  " + difference.path;
  if (!difference.host.empty()) out += " on " + difference.host;
  out += ": " + difference_value(difference.current);
  if (difference.wanted != difference.current)
    out += (is_change ? " -> " : " instead of ") + difference_value(difference.wanted);
  return out + (difference.note.empty() ? "\n" : "  (" + difference.note + ")\n");
}

void print_comparison(const Terminal& terminal, const DescriptionComparison& found) {
  if (terminal.structured()) return;
  std::string text;
  Table table({"KIND", "PATH", "HOST", "CURRENT", "WANTED", "NOTE"});
  for (const auto& [kind, heading, differences] :
       {std::tuple{"change", "Changes", &found.changes},
        {"override", "Differences that `apply` does not change", &found.overrides},
        {"kept", "Left as they are, although the file does not ask for them", &found.kept}}) {
    if (!differences->empty()) text += fmt::format("{}:\n", heading);
    for (const Difference& each : *differences) {
      text += difference_line(each, differences == &found.changes);
      table.row({{kind},
                 {each.path},
                 {each.host},
                 {difference_value(each.current)},
                 {difference_value(each.wanted)},
                 {each.note}});
    }
  }
  terminal.data(terminal.table() ? text : table.tsv());
}

void warn_of_open_points(const Terminal& terminal, const DescriptionComparison& found) {
  for (const std::string& unchecked : found.unchecked) terminal.warn("could not check " + unchecked);
  if (!found.missing_slots.empty())
    terminal.warn(fmt::format("the primary lacks the slots {}: pgdba status", join(found.missing_slots, ", ")));
  if (!found.pending_restart.empty())
    terminal.warn(fmt::format("settings take effect after a restart of {}: apply the file with --restart",
                              join(found.pending_restart, ", ")));
}

Done run_export(CommandContext& context, const ops::DescriptionOptions& options) {
  const auto cluster = ops::export_cluster(context, options.target);
  if (!cluster) return std::unexpected(cluster.error());
  const Terminal& terminal = context.terminal;
  for (const std::string& omission : cluster->omissions) terminal.warn("not included: " + omission);
  if (terminal.options().format == Format::json) {
    terminal.show(cluster->sections);
  } else {
    terminal.data(ops::format_description(cluster->sections, cluster->name, cluster->omissions));
  }
  return Exit::done;
}

Done run_diff(CommandContext& context, const ops::DescriptionOptions& options) {
  const auto found = ops::diff_cluster(context, options);
  if (!found) return std::unexpected(found.error());
  const Terminal& terminal = context.terminal;
  if (terminal.structured()) terminal.show(comparison_json(*found).set("drift", found->drift()));
  print_comparison(terminal, *found);
  for (const std::string& blocker : found->blockers) terminal.warn(blocker);
  warn_of_open_points(terminal, *found);
  if (found->drift()) return Exit::drift;
  if (!found->unchecked.empty()) return give_up(Exit::partly, "the comparison is incomplete", "pgdba status");
  terminal.say("the cluster matches the file");
  return Exit::done;
}

Done run_apply(CommandContext& context, const ops::DescriptionOptions& options) {
  const Terminal& terminal = context.terminal;
  wire::JsonValue passwords = wire::JsonValue::object();
  const auto show_password = [&](const ops::AppLogin& login) {
    passwords.set(login.role, login.password.reveal());
    if (!terminal.structured()) terminal.data(fmt::format("password of {}: {}\n", login.role, login.password.reveal()));
  };
  ops::ApplyResult result;
  Done done = ops::apply_description(
      context, options, {[&](const auto& found) { print_comparison(terminal, found); }, show_password}, result);
  if (terminal.structured()) {
    wire::JsonValue out = comparison_json(result.comparison);
    out.set("done", done.has_value()).set("dry_run", terminal.dry_run()).set("changed", result.changed);
    if (!done) out.set("exit", static_cast<int>(done.error().exit)).set("error", done.error().text);
    if (!done) out.set("next", terminal.qualify(done.error().next));
    terminal.show(out.set("passwords", passwords));
  }
  if (!passwords.entries().empty()) terminal.say("Save each password now; it cannot be shown again.");
  if (!done) return done;
  warn_of_open_points(terminal, result.comparison);
  if (!result.comparison.overrides.empty())
    terminal.warn("the cluster still differs from the file in ways that only you can correct: pgdba cluster diff FILE");
  terminal.say(!result.changed ? "nothing to change" : terminal.dry_run() ? "nothing was changed" : "applied the file");
  return done;
}

}  // namespace

void add_description_commands(CLI::App& group, Parsed& parsed) {
  const auto options = std::make_shared<ops::DescriptionOptions>();
  const auto define = [&](const char* name, const char* about, decltype(run_diff)* run, const char* footer) {
    CLI::App* command = group.add_subcommand(name, about);
    command->callback([options, run, &parsed] {
      parsed.run = [options, run](CommandContext& context) { return run(context, *options); };
    });
    add_target(*command, options->target, true);
    add_output(*command, parsed);
    return command->footer(footer);
  };
  define("export", "Print a YAML file that describes the cluster, without secrets", run_export,
         "Example:\n  pgdba cluster export > cluster.yml");
  CLI::App* diff = define("diff", "Show how the cluster differs from a file", run_diff,
                          "Exit codes: 0 no drift, 7 drift, 6 no drift in what could be checked.\n"
                          "Example:\n  pgdba cluster diff cluster.yml");
  CLI::App* apply = define("apply", "Make the cluster match a file", run_apply,
                           "Never drops a database, role, extension or slot, and never changes a password.\n"
                           "Examples:\n  pgdba cluster apply cluster.yml\n"
                           "  pgdba cluster apply cluster.yml --restart --yes -o json");
  for (CLI::App* command : {diff, apply}) {
    command->add_option("file", options->file, "A file such as `export` prints (-: stdin)")
        ->type_name("FILE")
        ->required();
  }
  apply->add_flag("--restart", options->restart, "Perform the restarts that settings need, one member at a time");
  add_consent(*apply, parsed);
}

}  // namespace pgdba::cli
