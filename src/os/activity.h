// Whether a process makes progress, judged without its cooperation. A process that waits for a socket is woken by every
// packet with data, however slowly the packets arrive.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <map>
#include <optional>

namespace pgdba::os {

// Returns true from poll() unless the process has been asleep or suspended ever since the previous call. Running and
// waiting for a local disk count as activity, and so does a failure to read /proc.
class ActivityMonitor {
 public:
  explicit ActivityMonitor(pid_t pid) : pid_(pid) {}
  [[nodiscard]] bool poll();

 private:
  pid_t pid_;
  std::optional<int64_t> context_switches_;
};

// The same for a process and its children. Each call reads the list of all processes.
class GroupActivityMonitor {
 public:
  explicit GroupActivityMonitor(pid_t parent) : parent_(parent) {}
  [[nodiscard]] bool poll();

 private:
  pid_t parent_;
  std::map<pid_t, ActivityMonitor> monitors_;
};

bool has_child_process(pid_t pid);

}  // namespace pgdba::os
