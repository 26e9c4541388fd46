#include "agent/hooks/script.h"

#include <fmt/format.h>

#include <csignal>
#include <memory>

#include "net/log.h"
#include "net/process.h"
#include "os/process.h"

namespace pgdba::agent {

namespace {

constexpr std::string_view kScriptLog = "script";
// Events can be milliseconds apart. Without this, on_stop could be killed before it has removed an address.
constexpr Duration kCallbackGrace = 2s;
constexpr size_t kMaxQueuedCallbacks = 4;

// Descendants can have process groups of their own, as under timeout(1).
void kill_script_tree(net::Process& script) {
  const std::vector<os::ProcessStat> processes = os::all_processes();
  std::vector<os::ProcessId> tree = {{script.pid(), script.start_time()}};
  for (size_t i = 0; i < tree.size() && i < processes.size(); ++i) {
    for (const os::ProcessStat& process : processes) {
      if (process.parent == tree[i].pid) tree.push_back(process.id);
    }
  }
  (void)script.kill_group(SIGKILL);
  for (const os::ProcessId& id : tree) os::send_signal(id, SIGKILL);
}

Result<void> script_failure(const std::string& text) {
  log::warning(kScriptLog, "{}", text);
  return fail(Errc::unavailable, text);
}

}  // namespace

Task<Result<void>> run_script(net::Loop& loop, Script script, std::function<bool()> must_end) {
  net::ProcessSpec spec;
  spec.argv = script.command;
  spec.output = net::ProcessSpec::Output::inherit;
  spec.parent_death_signal = script.outlives_agent ? 0 : SIGKILL;
  auto started = net::Process::start(loop, std::move(spec));
  if (!started) co_return script_failure(fmt::format("{} failed: {}", script.name, started.error().text));
  net::Process& process = **started;
  if (script.outlives_agent) process.detach();
  const std::unique_ptr<net::Process, void (*)(net::Process*)> on_cancel(script.outlives_agent ? nullptr : &process,
                                                                         [](net::Process* abandoned) {
                                                                           if (!abandoned->status())
                                                                             kill_script_tree(*abandoned);
                                                                         });
  // The arguments are not logged, because they can contain a password.
  log::info(kScriptLog, "running {} pid={}", script.name, process.pid());
  while (!must_end()) {
    const auto status = co_await process.wait(loop.after(50ms));
    if (!status) continue;
    if (!status->success()) co_return script_failure(fmt::format("{} {}", script.name, status->describe()));
    log::info(kScriptLog, "{} {}", script.name, status->describe());
    co_return Result<void>();
  }
  kill_script_tree(process);
  const auto killed = co_await process.wait(loop.after(100ms));
  co_return script_failure(
      fmt::format("{} had not finished and {}", script.name, killed ? "was killed" : "was abandoned after SIGKILL"));
}

void ScriptQueue::add(Script script) {
  if (scripts_.size() == kMaxQueuedCallbacks) {
    log::warning(kScriptLog, "skipping {}: newer callbacks are waiting", scripts_[1].name);
    scripts_.erase(scripts_.begin() + 1);
  }
  scripts_.push_back(std::move(script));
  if (scripts_.size() == 1) loop_.spawn(run(), "callbacks");
}

Task<void> ScriptQueue::run() {
  while (!scripts_.empty()) {
    const std::function<bool()> superseded = [this, grace_ends = loop_.after(kCallbackGrace)] {
      return scripts_.size() > 1 && loop_.now() >= grace_ends;
    };
    auto running = run_script(loop_, scripts_.front(), superseded);
    (void)co_await std::move(running);
    scripts_.pop_front();
  }
}

}  // namespace pgdba::agent
