// The logs of this server: the journal under systemd, otherwise the supervisor's files.
#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <map>

#include "base/text.h"
#include "deploy/common/programs.h"
#include "deploy/server/server_deployment.h"
#include "deploy/server/setup/setup.h"
#include "net/process.h"
#include "os/clock.h"
#include "os/spawn.h"

namespace pgdba::deploy {

namespace {

using SourcesByUnit = std::map<std::string, std::string>;

LogLine journal_line(const wire::JsonValue& entry, const SourcesByUnit& sources) {
  const std::chrono::microseconds time(parse_int(entry.text("__REALTIME_TIMESTAMP")).value_or(0));
  LogLine line{WallTime(std::chrono::duration_cast<WallTime::duration>(time)), "systemd", entry.text("MESSAGE")};
  for (const char* field : {"_SYSTEMD_UNIT", "UNIT"}) {  // systemd's own messages about a unit have the second
    if (const auto found = sources.find(entry.text(field)); found != sources.end()) line.source = found->second;
  }
  // A message that is not printable UTF-8 is a list of bytes.
  if (const auto* bytes = entry["MESSAGE"].as_list()) {
    for (const wire::JsonValue& byte : *bytes) line.text += static_cast<char>(byte.as_integer().value_or('?'));
  }
  return line;
}

Result<void> run_journalctl(const SourcesByUnit& sources, const std::vector<std::string>& options,
                            const std::function<void(LogLine)>& on_line) {
  net::ProcessSpec spec;
  spec.argv = {"journalctl", "--quiet", "--all", "--output=json", "--output-fields=MESSAGE,UNIT,_SYSTEMD_UNIT"};
  spec.argv.insert(spec.argv.end(), options.begin(), options.end());
  for (const auto& [unit, source] : sources) spec.argv.push_back("--unit=" + unit);
  spec.own_group = false;
  spec.parent_death_signal = SIGTERM;
  auto plan = net::plan_spawn(spec);
  if (!plan) return std::unexpected(plan.error());
  int ends[2];
  if (::pipe2(ends, O_CLOEXEC) != 0) return std::unexpected(os::errno_error("pipe"));
  const os::Fd output(ends[0]);
  plan->out = os::Fd(ends[1]);
  const auto child = os::spawn(std::move(*plan));
  if (!child) return std::unexpected(child.error());

  std::string pending, message;
  char buffer[16384];
  while (true) {
    const ssize_t count = TEMP_FAILURE_RETRY(::read(output.get(), buffer, sizeof buffer));
    if (count <= 0) break;
    pending.append(buffer, static_cast<size_t>(count));
    for (size_t end = 0; (end = pending.find('\n')) != std::string::npos; pending.erase(0, end + 1)) {
      message = pending.substr(0, end);
      if (const auto entry = wire::parse_json_value(message)) on_line(journal_line(*entry, sources));
    }
  }
  const auto status = net::reap_child(child->pid, os::boot_now() + 30s);
  if (!status) return std::unexpected(status.error());
  if (!status->success()) return fail(Errc::invalid, fmt::format("journalctl {}: {}", status->describe(), message));
  return {};
}

Result<void> stream_journal(const SourcesByUnit& sources, const LogsOptions& options, const LogSink& sink) {
  const std::string since = fmt::format("--since=@{}", os::wall_now().time_since_epoch() / 1s);
  const std::string limit = options.lines > 0 ? fmt::format("--lines={}", options.lines) : "--no-tail";
  std::vector<LogLine> lines;
  std::map<std::string, WallTime> newest;
  for (const auto& source : sources) {  // the limit applies to each source
    auto done = run_journalctl({source}, {limit}, [&](LogLine line) {
      newest[line.source] = line.time;
      lines.push_back(std::move(line));
    });
    if (!done) return done;
  }
  std::ranges::stable_sort(lines, {}, &LogLine::time);
  sink(lines);
  if (!options.follow) return {};
  return run_journalctl(sources, {"--follow", "--no-tail", since}, [&](const LogLine& line) {
    if (line.time > newest[line.source]) sink({line});
  });
}

}  // namespace

Outcome<std::vector<std::string>> ServerDeployment::log_sources(const std::vector<std::string>& wanted) const {
  std::vector<std::string> all = service_names(), out;
  if (!has_systemd()) all.emplace_back(Supervised::supervisor);
  for (const std::string& name : wanted) {
    const auto source = resolve_service(name, "logs");
    if (!source) return std::unexpected(source.error());
    if (std::ranges::count(all, *source) == 0)
      return give_up(Exit::usage, "no log for " + name, "one of: " + join(all, ", "));
    out.push_back(*source);
  }
  return wanted.empty() ? all : out;
}

Outcome<void> ServerDeployment::read_logs(const LogsOptions& options, const LogSink& sink) const {
  if (::getuid() != 0)
    return give_up(Exit::refused, "only root can read the logs of this server", "the same command with sudo");
  if (has_systemd()) {
    SourcesByUnit sources;
    for (const std::string& source : options.sources) sources[unit_of(source)] = source;
    return stream_journal(sources, options, sink).transform_error([&](const Error& error) {
      return as_failure(error, how_to_see_logs(node_));
    });
  }
  const auto user = owner();
  if (!user) return std::unexpected(user.error());
  const os::ActAs act(*user);
  const auto paths = [&](const std::string& source) {
    const std::string path = node_.in_state("log/") + service_of(source) + ".log";
    return std::vector{path + ".1", path};
  };
  LogReader(paths, options.sources, options.lines).stream(options.follow, sink);
  return {};
}

std::optional<CapturedLog> ServerDeployment::capture_log() const {
  if (!has_systemd()) return std::nullopt;
  const auto output = run_for_output({"journalctl", "--no-pager", "-n", "20000", "-u", unit_of("*")}, 15s);
  return CapturedLog{"journal.log", output ? *output : output.error().text};
}

}  // namespace pgdba::deploy
