#include "os/activity.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <utility>

#include "base/text.h"
#include "os/files.h"
#include "os/process.h"

namespace pgdba::os {

namespace {

// The sum of voluntary_ctxt_switches and nonvoluntary_ctxt_switches. A sandbox that emulates /proc can report zero.
std::optional<int64_t> count_context_switches(pid_t pid) {
  int64_t sum = 0;
  for (const std::string& line : split(read_prefix(fmt::format("/proc/{}/status", pid), 65536), '\n')) {
    if (line.find("ctxt_switches:") != std::string::npos)
      sum += parse_int(trim(line.substr(line.find(':') + 1))).value_or(0);
  }
  return sum > 0 ? std::optional(sum) : std::nullopt;
}

}  // namespace

bool ActivityMonitor::poll() {
  const std::optional<int64_t> previous = std::exchange(context_switches_, count_context_switches(pid_));
  const std::optional<ProcessStat> stat = read_stat(pid_);
  if (!stat || !context_switches_ || context_switches_ != previous) return true;
  return stat->state != 'S' && !stat->frozen();
}

bool GroupActivityMonitor::poll() {
  bool active = false;
  for (const ProcessStat& process : all_processes()) {
    const pid_t pid = process.id.pid;
    if (pid != parent_ && process.parent != parent_) continue;
    if (monitors_.try_emplace(pid, pid).first->second.poll()) active = true;
  }
  return active;
}

bool has_child_process(pid_t pid) {
  return std::ranges::any_of(all_processes(), [pid](const ProcessStat& process) { return process.parent == pid; });
}

}  // namespace pgdba::os
