// The services of `pgdba up`, compared with the executable on disk.
#include <fmt/format.h>

#include <filesystem>

#include "deploy/common/host_services.h"
#include "deploy/process/leftovers.h"
#include "deploy/process/machine.h"
#include "deploy/process/process_deployment.h"
#include "os/executable.h"

namespace pgdba::deploy {

namespace {

// The cluster runs a copy of pgdba if its user may not execute the original (program_for()).
bool runs_stale_copy(const Machine& machine) {
  const std::string copy = machine.cluster().root + "/pgdba";
  const auto supervisor = machine.supervisor();
  if (!supervisor || os::installed_path(supervisor->pid) != copy) return false;
  std::error_code error;
  return std::filesystem::last_write_time("/proc/self/exe", error) > std::filesystem::last_write_time(copy, error);
}

}  // namespace

ProgramSurvey ProcessDeployment::survey_services(net::Loop&, const Sight&, Duration) const {
  const Machine machine(cluster());
  HostServices host;
  for (const std::string& name : machine.names()) {
    const auto spec = machine.supervised().read_spec(name);
    if (spec && spec->argv.size() > 2 && spec->argv.front() == "self")
      host.services.push_back({name == kPooler ? "" : name, spec->argv});
  }
  host.add_supervisor("", machine.supervised().folder(), cluster().root + "/log/supervisor.log");
  ProgramSurvey survey;
  for (wire::ProgramState& state : host.inspect(runs_stale_copy(machine))) {
    const auto restart = [this, host, state]() -> Result<void> {
      if (runs_stale_copy(Machine(cluster()))) {
        if (auto copied = copy_program(cluster().root + "/pgdba"); !copied) return copied;
      }
      return host.restart(state.host, state.program);
    };
    survey.entries.push_back({std::move(state), restart});
  }
  return survey;
}

}  // namespace pgdba::deploy
