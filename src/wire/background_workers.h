// A restored copy loads the original's libraries, whose background workers could act on the original or on other
// systems. Its members therefore run without background workers until the operator enables them.
#pragma once

#include <string_view>

namespace pgdba::wire {

// A boolean in kBackupKey of the dynamic configuration. If it is false, max_worker_processes is 0.
inline constexpr std::string_view kBackgroundWorkersKey = "background_workers";
// A file in a member's state directory that makes false the default. It applies before the cluster has a configuration.
inline constexpr std::string_view kNoWorkersFile = "no_background_workers";

}  // namespace pgdba::wire
