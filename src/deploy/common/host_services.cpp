#include "deploy/common/host_services.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>

#include "base/text.h"
#include "deploy/wait.h"
#include "os/clock.h"
#include "os/control_socket.h"
#include "os/executable.h"

namespace pgdba::deploy {

namespace {

using HostService = HostServices::Service;

// The main process comes first. It is the newest pooler, and the oldest process of any other service.
std::vector<os::ProcessId> service_processes(const HostService& service,
                                             const std::vector<os::ProcessStat>& all = os::all_processes()) {
  const std::string arguments = " " + join({service.argv.begin() + 1, service.argv.end()}, " ");
  std::vector<os::ProcessId> out;
  for (const os::ProcessStat& process : all) {
    if (process.name == "pgdba" && os::command_line(process.id.pid).ends_with(arguments) &&
        !os::executable_of(process.id.pid).empty())
      out.push_back(process.id);
  }
  std::ranges::stable_sort(out, {}, &os::ProcessId::start_ticks);
  if (service.argv[1] == "pooler") std::ranges::reverse(out);
  return out;
}

// Root can start a cluster from a directory that the cluster's user cannot enter. The executable is then accessible
// only through the calling process.
std::string reachable_executable(const os::ProcessId& process) {
  const std::string path = os::installed_path(process.pid);
  const bool own = path == os::installed_path(::getpid()) || path == os::executable_of(::getpid());
  return own && os::file_identity(path).empty() && errno == EACCES ? "/proc/self/exe" : path;
}

bool runs_old_executable(const os::ProcessId& process) {
  return os::runs_other_file(process.pid, reachable_executable(process));
}

Result<void> wait_for_new_executable(const HostService& service) {
  for (const Wait wait(os::boot_now() + 20s, 50ms); !wait.expired(); wait.sleep()) {
    const auto found = service_processes(service);
    if (!found.empty() && !runs_old_executable(found.front()) && os::connect_to_control(found.front())) return {};
  }
  return fail(Errc::invalid, "it did not start with the installed executable");
}

Result<void> restart_by_request(const os::ProcessId& process) {
  const std::string path = reachable_executable(process);
  if (path != "/proc/self/exe") return os::request_restart(process);
  return os::open_executable(path).and_then([&](const os::Fd& file) { return os::request_restart(process, file); });
}

}  // namespace

void HostServices::add_supervisor(const std::string& host, const std::string& directory, const std::string& log) {
  services.push_back({host, {"self", "supervisor", directory, log}});
}

std::vector<wire::ProgramState> HostServices::inspect(bool all_outdated) const {
  const auto all = os::all_processes();
  std::vector<wire::ProgramState> out;
  for (const Service& service : services) {
    const auto found = service_processes(service, all);
    if (found.empty()) continue;
    wire::ProgramState state{service.host, service.argv[1], all_outdated || runs_old_executable(found.front())};
    if (state.program == "pooler") {
      for (size_t i = 1; i < found.size(); ++i) state.draining.push_back(found[i].pid);
    }
    out.push_back(std::move(state));
  }
  return out;
}

Result<void> HostServices::restart(const std::string& host, const std::string& program) const {
  for (const Service& service : services) {
    if (service.host != host || service.argv[1] != program) continue;
    const auto found = service_processes(service);
    if (found.empty()) break;
    const os::ProcessId& process = found.front();
    if (!runs_old_executable(process)) return {};
    auto done = restart_by_request(process);
    if (!done || process.pid == ::getpid()) return done;
    return wait_for_new_executable(service);
  }
  return fail(Errc::not_found, "the service is not running");
}

}  // namespace pgdba::deploy
