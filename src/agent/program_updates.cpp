#include "agent/program_updates.h"

#include <fmt/format.h>
#include <unistd.h>

#include <thread>

#include "agent/rest/access.h"
#include "agent/rest/api.h"
#include "net/self_restart.h"
#include "os/control_socket.h"
#include "pg/server/processes.h"

namespace pgdba::agent {

namespace {

// A child process whose work a restart would discard. Empty if there is none.
std::string running_child_job() {
  for (const os::ProcessStat& process : os::all_processes()) {
    if (process.parent != ::getpid()) continue;
    if (process.name.starts_with("pg_") || process.name == "initdb") return process.name;
    if (os::command_line(process.id.pid).ends_with(" backup-job")) return "a backup job";
    if (os::command_line(process.id.pid).ends_with(" upgrade-job")) return "a major upgrade";
  }
  return {};
}

Result<void> wait_for_child_jobs() {
  for (const BootTime deadline = os::boot_now() + 20s;; std::this_thread::sleep_for(100ms)) {
    const std::string job = running_child_job();
    if (job.empty()) return {};
    if (os::boot_now() >= deadline) return fail(Errc::conflict, job + " is running; wait until it has finished");
  }
}

// A package with a new revision replaces the file without changing the version.
// The configured program can be a wrapper script, so the postmaster is compared with the file at its own path.
bool executable_was_replaced(pid_t pid) {
  return os::runs_other_file(pid, os::executable_of(pid));
}

std::string minor_version_text(int version) {
  return version == 0 ? "" : fmt::format("{}.{}", version / 10000, version % 10000);
}

net::Response programs_message(int status, const std::string& text) {
  return rest::json_response(wire::format_json_value(wire::JsonValue().set("message", text)), status);
}

net::Response restart_own_process() {
  const auto accepted = os::request_restart(os::own_process());
  return accepted ? programs_message(200, "restarting") : programs_message(409, accepted.error().text);
}

}  // namespace

void enable_agent_restart(const std::vector<std::pair<std::string, std::string>>& variables) {
  os::Invocation invocation = os::own_invocation();
  for (const auto& [name, value] : variables) invocation.environment.push_back(name + "=" + value);
  os::Invocation validation = invocation;
  validation.argv.emplace_back("--validate-config");
  net::enable_self_restart("agent", std::move(invocation), [validation](const os::Fd& executable) {
    return os::check_executable(executable, validation).and_then(wait_for_child_jobs);
  });
}

void ProgramUpdates::Installed::refresh(const pg::Install& configured) {
  const std::string current = os::file_identity(configured.program("postgres"));
  if (current == identity && os::boot_now() < expires) return;
  identity = current;
  install = pg::find_install(configured.bin_dir, configured.major());
  expires = os::boot_now() + (install ? 60s : 2s);
}

std::function<net::Response()> ProgramUpdates::inspection() const {
  return [installed = installed_, name = node_.settings().name, configured = local_.install(),
          layout = local_.settings().layout, version = node_.status().server_version.value_or(0)] {
    installed->refresh(configured);
    wire::ProgramState postgres{name, "postgres", false, minor_version_text(version)};
    const auto postmaster = pg::living_postmaster(layout);
    postgres.outdated = postmaster && executable_was_replaced(*postmaster);
    if (const auto& install = installed->install) {
      postgres.installed_version = minor_version_text(install->version);
      postgres.outdated = postgres.outdated || (version != 0 && version != install->version);
    } else {
      postgres.problem = install.error().text;
    }
    const wire::ProgramState agent{name, "agent", os::runs_other_file(::getpid(), os::installed_path(::getpid()))};
    return rest::json_response(wire::format_programs({postgres, agent}));
  };
}

Task<net::Response> ProgramUpdates::answer(const net::Request& request, const net::PeerAddress& peer) {
  const bool restart = request.method == "POST";
  if (restart) {
    if (auto refusal = rest::refuse(request, peer, node_.settings().restapi, node_.cluster()))
      co_return std::move(*refusal);
    if (wire::parse_json_value(request.body).value_or(wire::JsonValue()).text("program") != "agent")
      co_return programs_message(400, "program must be \"agent\"");
  }
  for (const BootTime deadline = loop_.after(5s); busy_->exchange(true);) {
    if (loop_.now() >= deadline) co_return programs_message(503, "an earlier request is still in progress");
    co_await loop_.sleep_for(10ms);
  }
  std::function<net::Response()> work = restart_own_process;
  if (!restart) work = inspection();
  const std::function<net::Response()> job = [work, busy = busy_] {
    net::Response response = work();
    *busy = false;
    return response;
  };
  co_return co_await loop_.offload(job);
}

}  // namespace pgdba::agent
