// `pgdba top`: its options and the refresh loop.
#include <poll.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <memory>
#include <thread>

#include "base/text.h"
#include "cli/arguments.h"
#include "cli/top_view.h"

namespace pgdba::cli {

namespace {

struct TopArguments : ops::TopOptions {
  bool once = false;
  double interval_s = 0;  // 0: not given
};

// Shortens the sections until all of them fit into the window.
std::string fit_to_window(const ops::Activity& activity, size_t limit) {
  winsize window{};
  if (::ioctl(STDOUT_FILENO, TIOCGWINSZ, &window) != 0 || window.ws_row == 0 || window.ws_col == 0)
    return top_text(activity, limit, 0);
  size_t wrapped = 0;
  for (const std::string& text : activity.unknown) wrapped += text.size() / window.ws_col + 1;
  for (limit = std::min<size_t>(limit, window.ws_row);; --limit) {
    std::string text = top_text(activity, limit, window.ws_col);
    if (limit == 1 || split(text, '\n').size() + wrapped <= window.ws_row) return text;
  }
}

void print_activity(const Terminal& terminal, ops::Activity activity, size_t limit, bool full_screen) {
  for (std::string& text : activity.unknown) text = terminal.qualify(text);
  if (terminal.structured()) return terminal.show(top_json(activity));
  if (terminal.table())
    return terminal.data(full_screen ? fit_to_window(activity, limit) : top_text(activity, limit, 0));
  for (const std::string& text : activity.unknown) terminal.warn(text);
  terminal.data(top_tsv(activity));
}

Done run_top(CommandContext& context, const TopArguments& arguments) {
  auto sampler = ops::ActivitySampler::open(context, arguments);
  if (!sampler) return std::unexpected(sampler.error());
  const Terminal& terminal = context.terminal;
  const bool full_screen = !arguments.once && terminal.tty_out() && terminal.table();
  for (bool first = true;; first = false) {
    auto activity = sampler->sample();
    if (!activity && first) return std::unexpected(activity.error());
    if (full_screen) terminal.data("\x1b[H\x1b[2J");
    if (activity) {
      print_activity(terminal, std::move(*activity), arguments.limit, full_screen);
    } else {
      terminal.failure(activity.error());
    }
    if (!full_screen && arguments.interval_s == 0) return Exit::done;
    std::this_thread::sleep_for(from_seconds(arguments.interval_s > 0 ? arguments.interval_s : 2));
    if (pollfd output{STDOUT_FILENO, 0, 0}; ::poll(&output, 1, 0) > 0) return Exit::done;  // the reader has exited
  }
}

}  // namespace

void add_top(CLI::App& app, Parsed& parsed) {
  auto arguments = std::make_shared<TopArguments>();
  CLI::App* command = app.add_subcommand(
      "top", "Show running statements, lock waits, expensive statements and tables that need vacuum");
  add_target(*command, arguments->target, true);
  auto* once =
      command->add_flag("--once", arguments->once, "Print one sample; the default unless a table goes to a terminal");
  command->add_option("--interval", arguments->interval_s, "Repeat every S seconds until interrupted (default: 2)")
      ->check(CLI::Range(0.1, 1e6))
      ->type_name("S")
      ->excludes(once);
  command->add_option("--limit", arguments->limit, "Rows in each section (default: 10)")
      ->check(CLI::Range(1, 1000))
      ->type_name("N");
  command
      ->add_option("--pooler", arguments->poolers, "Also read client addresses from the admin console of these poolers")
      ->type_name("HOST[:PORT]");
  command->add_option("--timeout", arguments->timeout_s, "Seconds to wait for a server (default: 5)")
      ->check(CLI::Range(0.1, 1e6))
      ->type_name("S");
  add_output(*command, parsed);
  command->footer("Examples:\n  pgdba top\n  pgdba top --once --limit 30\n  pgdba top -o json");
  command->callback([arguments, &parsed] {
    parsed.run = [arguments](CommandContext& context) { return run_top(context, *arguments); };
  });
}

}  // namespace pgdba::cli
