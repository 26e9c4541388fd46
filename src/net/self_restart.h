// Lets the agent and the keeper replace their executable on request (os/control_socket.h).
//
// The process ID does not change, so the service manager is not involved. Nothing is unwound: for the cluster, this is
// a process that was killed and restarted without delay.
#pragma once

#include <functional>

#include "os/executable.h"

namespace pgdba::net {

// Call once, before the process opens a file that it keeps. `check` runs on another thread and can reject the restart.
void enable_self_restart(std::string service, os::Invocation invocation,
                         std::function<Result<void>(const os::Fd& executable)> check);

}  // namespace pgdba::net
