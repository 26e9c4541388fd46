// One program, several processes: the guardian and the supervisor start small, before anything else is built; the agent
// has the rest; everything that a person types is the command line.
#include <cstdio>
#include <cstdlib>
#include <string>
#include <string_view>
#include <sys/prctl.h>
#include <vector>

#include "agent/main.h"
#include "backup/main.h"
#include "base/version.h"
#include "cli/main.h"
#include "deploy/config/container.h"
#include "deploy/keeper.h"
#include "deploy/supervisor/supervisor.h"
#include "guardian/guardian.h"
#include "net/helpers.h"
#include "net/log.h"
#include "os/executable.h"
#include "pooler/process/main.h"
#include "upgrade/main.h"

namespace {

// A link of that name, or of a version's as packages have it (pgbouncer-1.25): units, images and scripts that start PgBouncer
// go on working.
bool called_pgbouncer(std::string_view path) { return path.substr(path.rfind('/') + 1).starts_with("pgbouncer"); }

int run(int argc, char** argv) {
  if (argc > 0 && called_pgbouncer(argv[0])) {
    return pgdba::pooler::pooler_main(std::vector<std::string>(argv + 1, argv + argc), "pgbouncer");
  }
  // Started through /proc/self/exe, the kernel would call it "exe".
  ::prctl(PR_SET_NAME, "pgdba");
  std::string_view command = argc > 1 ? argv[1] : "";
  if (command == "guardian") return pgdba::guardian::main(argc, argv);
  if (command == "supervisor" && argc == 4) return pgdba::deploy::supervisor_main(argv[2], argv[3]);
  const bool service = argc == 3 && (command == "agent" || command == "pooler" || command == "keeper");
  if (service && !pgdba::deploy::may_start_service(argv[2])) return 1;
  if (command == "keeper" && argc == 3) return pgdba::deploy::keeper_main(argv[2]);
  if (command == "container-config" && argc == 3) return pgdba::deploy::container_config_main(argv[2]);
  if (command == pgdba::os::kCheckCommand) return std::fputs(pgdba::os::kCheckOutput, stdout) < 0;
  if (command == "backup-job") return pgdba::backup::job_main();
  if (command == "upgrade-job") return pgdba::upgrade::job_main();
  if (command == "agent") return pgdba::agent::agent_main(std::vector<std::string>(argv + 2, argv + argc));
  if (command == "pooler") return pgdba::pooler::pooler_main(std::vector<std::string>(argv + 2, argv + argc), "pgdba pooler");
  return pgdba::cli::main(argc, argv, pgdba::source_commit());
}

}  // namespace

int main(int argc, char** argv) {
  pgdba::net::disable_openssl_cleanup();
  const int status = run(argc, argv);
  // exit() flushes every stream, and would wait for a blocked log without limit.
  if (!pgdba::log::flush()) std::_Exit(status);
  return status;
}
