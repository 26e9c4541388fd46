#include <CLI/CLI.hpp>
#include <memory>

#include "cli/arguments.h"
#include "ops/passwords/rotate.h"

namespace pgdba::cli {

namespace {

Done run_rotate_passwords(CommandContext& context, const ops::RotatePasswordsOptions& options) {
  const auto result = ops::rotate_passwords(context, options);
  if (!result) return std::unexpected(result.error());
  if (const Terminal& terminal = context.terminal; terminal.structured() && !terminal.dry_run()) {
    wire::JsonValue out;
    out.set("schema_version", 1).set("generation", result->generation).set("resumed", result->resumed);
    out.set("changed", wire::JsonValue::List(result->secrets.begin(), result->secrets.end()));
    out.set("pending", wire::JsonValue::List(result->pending.begin(), result->pending.end()));
    terminal.show(out.set("seconds", terminal.elapsed_seconds()));
  }
  return Exit::done;
}

}  // namespace

void add_rotate_passwords(CLI::App& group, Parsed& parsed) {
  auto options = std::make_shared<ops::RotatePasswordsOptions>();
  CLI::App* command = group.add_subcommand("rotate-passwords",
                                           "Change the passwords of pgdba's roles and of the REST API on all hosts");
  command
      ->add_option("--superuser", options->superuser,
                   "Whether to change the password of postgres (default: change, but refuse if clients use it)")
      ->type_name("ACTION")
      ->check(CLI::IsMember({"change", "keep"}));
  command->add_option("--timeout", options->timeout_s, "Seconds to wait for each step (default: 120)")
      ->type_name("S")
      ->check(CLI::Range(1.0, 86400.0));
  add_target(*command, options->target, true);
  add_consent(*command, parsed);
  add_output(*command, parsed);
  command->footer(
      "A host that is down loads the new passwords when it returns. If the command is interrupted, run it again.\n"
      "Examples:\n  pgdba cluster rotate-passwords\n  pgdba cluster rotate-passwords --superuser keep");
  command->callback([options, &parsed] {
    parsed.run = [options](CommandContext& context) { return run_rotate_passwords(context, *options); };
  });
}

}  // namespace pgdba::cli
