// The operator's scripts and the watchdog device (docs/callbacks.md).
#pragma once

#include <chrono>
#include <map>
#include <string>
#include <vector>

namespace pgdba::conf {

// A program and its arguments; empty if none is configured.
using ScriptCommand = std::vector<std::string>;

struct ScriptSettings {
  std::map<std::string, ScriptCommand> callbacks;  // by action, such as "on_start"
  ScriptCommand pre_promote;
  ScriptCommand before_stop;
  bool operator==(const ScriptSettings&) const = default;
};

struct WatchdogSettings {
  static constexpr std::chrono::seconds kMinTimeout{5};       // a brief stall must not reset the host
  static constexpr std::chrono::seconds kMinSafetyMargin{2};  // the deadline is up to 1 s before the end of the lease
  enum class Mode { off, automatic, required };
  Mode mode = Mode::off;
  std::string device;
  int safety_margin = 5;  // in seconds; -1 is half of ttl
  bool testing = false;   // the device is a FIFO, which receives the timeout as text
  bool operator==(const WatchdogSettings&) const = default;
};

class Section;
ScriptSettings read_scripts(Section& postgresql);
WatchdogSettings read_watchdog(Section& top);

}  // namespace pgdba::conf
