#include "backup/runner.h"

#include <fmt/format.h>

#include <algorithm>
#include <csignal>
#include <memory>

#include "backup/restore.h"
#include "base/text.h"
#include "net/process.h"
#include "os/activity.h"
#include "pg/conninfo.h"

namespace pgdba::backup {

namespace {

constexpr Duration kActivityPoll = 5s;

struct Ran {
  net::ExitStatus status;
  std::string output;
};

// By reference: the caller waits for its end.
Task<Result<Ran>> run_to_end(net::Loop& loop, net::ProcessSpec& spec, const Runner::Progress& progress,
                             TimeLimits limits) {
  const BootTime deadline = loop.after(limits.total);
  auto process = net::Process::start(loop, std::move(spec));
  if (!process) co_return std::unexpected(process.error());
  os::GroupActivityMonitor activity((*process)->pid());
  BootTime active_at = loop.now();
  for (;;) {
    auto ended = co_await (*process)->wait(std::min(deadline, loop.after(500ms)));
    if (ended) {
      Ran out;
      out.status = *ended;
      out.output = (*process)->output();
      if (!ended->success()) out.output += (*process)->error_output();
      if (progress && !ended->success()) progress(out.output);
      co_return out;
    }
    if (ended.error().code != Errc::timeout) co_return std::unexpected(ended.error());
    if (progress) progress((*process)->output());
    if (!limits.idle || (loop.now() >= active_at + kActivityPoll && activity.poll())) active_at = loop.now();
    const bool hangs = limits.idle && loop.now() >= active_at + *limits.idle;
    if (loop.now() < deadline && !hangs) continue;
    (void)(*process)->kill_group(SIGTERM);  // pgBackRest removes its locks then
    (void)co_await (*process)->wait(loop.after(5s));
    (void)(*process)->kill_group(SIGKILL);
    if (!hangs) co_return fail(Errc::timeout, "timed out");
    co_return fail(Errc::timeout, fmt::format("made no progress for {} s and was stopped", to_ms(*limits.idle) / 1000));
  }
}

Task<Result<net::Rows>> ask_once(net::Loop& loop, net::PgTarget target, std::string sql, BootTime deadline) {
  net::PgConnection db(loop);
  if (auto open = co_await db.connect(std::move(target), deadline); !open) co_return std::unexpected(open.error());
  co_return co_await db.query(std::move(sql), {}, deadline);
}

}  // namespace

Result<std::string> Runner::run(std::vector<std::string> argv, TimeLimits limits,
                                std::vector<std::pair<std::string, std::string>> environment, const Progress& progress,
                                Capture capture) {
  const std::string name = argv.front().substr(argv.front().rfind('/') + 1);
  net::ProcessSpec spec;
  spec.argv = std::move(argv);
  spec.env = {{"LC_ALL", "C.UTF-8"}, {"PGPASSWORD", ""}, {"PGSERVICE", ""}};
  std::string options = pg::unlimited_session_options(postgres_major_);
  for (auto& variable : environment) {
    if (variable.first == "PGOPTIONS") {
      options += " " + variable.second;
    } else {
      spec.env.push_back(std::move(variable));
    }
  }
  spec.env.emplace_back("PGOPTIONS", std::move(options));
  spec.cwd = "/";
  spec.separate_errors = capture == Capture::standard_output;
  spec.capture_bytes = size_t{256} << 20;  // the list of two million WAL files
  spec.parent_death_signal = SIGTERM;
  spec.umask = 077;
  spec.keeps_modes = ignores_mode_changes_;
  const os::ActAsCaller caller;  // only the caller can become the cluster's user for good
  if (identity_.dropped) {
    auto user = net::find_user(identity_.user);
    if (!user) return std::unexpected(user.error());
    spec.run_as = std::move(*user);
  }
  auto ran = net::run_blocking(loop_, run_to_end(loop_, spec, progress, limits), loop_.after(limits.total + 10s));
  if (!ran) return std::unexpected(std::move(ran.error()).context(name));
  if (ran->status.success()) return std::move(ran->output);
  const std::string why = problem_in(ran->output);
  return fail(Errc::invalid, fmt::format("{}: {}", name, why.empty() ? ran->status.describe() : why));
}

Result<net::Rows> Runner::ask(net::PgTarget server, std::string sql, Duration timeout) {
  auto unlimited = pg::unlimited_session_settings(postgres_major_);
  server.settings.insert(server.settings.begin(), unlimited.begin(), unlimited.end());
  const BootTime deadline = loop_.after(timeout);
  return net::run_blocking(loop_, ask_once(loop_, std::move(server), std::move(sql), deadline), deadline + 100ms);
}

std::string problem_in(std::string_view output) {
  std::string out;
  for (const std::string& line : split(output, '\n')) {
    const size_t error = std::min(line.find("ERROR: "), line.find("ASSERT: "));
    const size_t hint = line.find("HINT: ");
    std::string_view text;
    if (error != std::string::npos) {
      text = std::string_view(line).substr(line.find(' ', error) + 1);
      if (const size_t end = text.find("]: "); text.starts_with('[') && end != std::string_view::npos)
        text.remove_prefix(end + 3);
    } else if (hint != std::string::npos && !out.empty()) {
      text = std::string_view(line).substr(hint + 6);
    } else if (out.ends_with(':') && line.starts_with(' ') && !trim(line).starts_with("*** ")) {
      // The cause follows on an indented line. Asterisks mark a heading.
      out += fmt::format(" {}", trim(line));
    }
    if (out.find(trim(text)) == std::string::npos) out += (out.empty() ? "" : "; ") + std::string(trim(text));
  }
  if (!out.empty()) return out;
  std::string_view end = trim(output);
  if (end.size() > 1000) end.remove_prefix(end.size() - 1000);
  return std::string(end);
}

Runner::Progress say_percent(Say say, std::string what) {
  return [say = std::move(say), what = std::move(what), shown = 0](const std::string& output) mutable {
    const int percent = percent_in(output);
    if (percent < shown + 10 || percent >= 100) return;
    shown = percent;
    say(fmt::format("{} % {}", percent, what));
  };
}

}  // namespace pgdba::backup
