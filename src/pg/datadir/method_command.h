// Runs the command of a bootstrap method or a replica method.
#pragma once

#include <string>
#include <vector>

#include "net/process.h"
#include "pg/server/server.h"

namespace pgdba::pg {

// Runs `command` in the shell, in the agent's working directory, with `arguments` appended.
net::ProcessSpec method_process(const std::string& command, const std::vector<std::string>& arguments);

// Kills the processes that an interrupted method has left, because they could still write to the data directory.
Task<Result<void>> stop_method_processes(Server& server);

// The data directory must be marked as unusable. On success, it contains data for the installed programs, without the
// source's lock file and replication slots. Errc::invalid: the command failed or produced no such data.
// With `may_repeat`, a command that cannot use an existing, empty directory is run again without the directory.
Task<Result<void>> run_method(Server& server, std::string name, net::ProcessSpec process, bool may_repeat,
                              BootTime deadline);

}  // namespace pgdba::pg
