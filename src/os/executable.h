// Compares a process with the executable on disk, and starts that executable.
//
// An executable is passed as a descriptor, so the file that was checked is the file that runs.
#pragma once

#include <string>
#include <vector>

#include "os/process.h"

namespace pgdba::os {

// `pgdba check-executable` prints the version of the protocol in control_socket.h.
inline constexpr const char* kCheckCommand = "check-executable";
inline constexpr const char* kCheckOutput = "pgdba restart protocol 1\n";

// The supervisor sets these variables for its services.
inline constexpr const char* kExecutableVariable = "PGDBA_EXECUTABLE";
inline constexpr const char* kRunFileVariable = "PGDBA_RUN_FILE";
// Records which process the supervisor has to watch.
Result<void> write_run_file(const std::string& path, const ProcessId& process);

ProcessId own_process();
// The path at which an update replaces the executable of this process.
std::string installed_path(pid_t pid);
// Identifies the file that the path resolves to. Empty if it is not accessible.
std::string file_identity(const std::string& path);
// False if either file is not accessible.
bool runs_other_file(pid_t pid, const std::string& path);

struct Invocation {
  std::vector<std::string> argv, environment;
};
Invocation own_invocation();

Result<Fd> open_executable(const std::string& path);
// Checks that the file is a pgdba that runs on this host. With `validation`, that command must succeed too.
Result<void> check_executable(const Fd& executable, const std::optional<Invocation>& validation = {});
// Returns only on failure.
Error execute(const Fd& executable, Invocation invocation);
// The process inherits `channel` and becomes a child of the service manager.
Result<ProcessId> start_sibling(const Fd& executable, Invocation invocation, const Fd& channel);
// Closes everything except the standard streams and `keep`.
void close_inherited_descriptors(int keep = -1);

}  // namespace pgdba::os
