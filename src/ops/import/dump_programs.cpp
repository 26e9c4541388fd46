#include "ops/import/dump_programs.h"

#include <fmt/format.h>
#include <unistd.h>

#include <cstdlib>

#include "base/human.h"
#include "base/text.h"
#include "deploy/common/programs.h"
#include "net/process.h"
#include "ops/client_programs.h"
#include "ops/import/source_address.h"
#include "os/packages.h"

namespace pgdba::ops::imports {

std::string work_directory(const Record& record) {
  const char* base = std::getenv("TMPDIR");
  return fmt::format("{}/{}", base != nullptr && *base == '/' ? base : "/var/tmp", record.id);
}

Outcome<DumpPrograms> DumpPrograms::find(ImportRun& run, int oldest_major) {
  const int newest_major = run.cluster.major();
  std::vector<std::string> directories;
  if (const auto own = run.action->deployment->psql(run.context); own && !own->bin_dir.empty())
    directories.push_back(own->bin_dir);
  for (int major = newest_major; major >= oldest_major; --major)
    directories.push_back(deploy::packaged_bin_dir(std::to_string(major)));
  if (const auto found = deploy::find_program("pg_dump")) directories.push_back(found->substr(0, found->rfind('/')));
  for (const std::string& directory : directories) {
    const int major = client_major(directory + "/pg_restore").value_or(0);
    if (major >= oldest_major && major <= newest_major && client_major(directory + "/pg_dump") == major)
      return DumpPrograms(run, directory, major);
  }
  return give_up(
      Exit::refused,
      fmt::format("this machine has no pg_dump and pg_restore of a version from {} to {}", oldest_major, newest_major),
      os::install_hint(os::Package::psql, newest_major));
}

Outcome<void> DumpPrograms::ensure_readable(const std::string& path) {
  const std::string user = os::user_name(::geteuid()), attempt = fmt::format("could not read {} as {}", path, user);
  if (::eaccess(path.c_str(), R_OK) == 0) return {};
  const std::string problem = os::errno_text(attempt);
  const os::ActAsCaller caller;
  as_caller_ = ::eaccess(path.c_str(), R_OK) == 0 && may_run(directory_ + "/pg_restore");
  if (as_caller_) return {};
  return give_up(Exit::usage, problem, fmt::format("the same command with a dump that {} can read", user));
}

Result<std::string> DumpPrograms::execute(const std::string& program, std::vector<std::string> arguments,
                                          const net::PgTarget* server, const std::string& options) const {
  net::ProcessSpec spec;
  spec.argv = std::move(arguments);
  spec.argv.insert(spec.argv.begin(), directory_ + "/" + program);
  spec.clean_env = true;
  spec.env = {{"PATH", "/usr/bin:/bin"}};
  if (server != nullptr) {
    spec.argv.insert(spec.argv.begin() + 1,
                     {"--no-password", fmt::format("--dbname={} connect_timeout=10 keepalives_idle=10 "
                                                   "keepalives_interval=5 keepalives_count=4",
                                                   connection_string(*server))});
    spec.env.insert(spec.env.end(), {{"PGPASSWORD", server->password.reveal()},
                                     {"PGPASSFILE", server->passfile.empty() ? "/dev/null/none" : server->passfile},
                                     {"PGOPTIONS", session_options() + options}});
  }
  spec.cwd = "/";
  spec.parent_death_signal = SIGTERM;  // pg_dump and pg_restore then also stop their workers
  net::Loop& loop = run_->context.loop;
  std::optional<os::ActAsCaller> caller;
  if (as_caller_) caller.emplace();
  const auto process = net::Process::start(loop, std::move(spec));
  if (!process) return std::unexpected(process.error());
  const BootTime began = loop.now();
  for (Wait wait(began + kDataTimeout, 1ms); !(*process)->status();) {
    static_cast<void>(net::run_blocking(loop, (*process)->wait(loop.after(200ms)), loop.after(1s)));
    if (auto running = InterruptGuard::check(); !running) return std::unexpected(running.error());
    if (!wait.more(run_->progress,
                   fmt::format("{} has run for {}", program,
                               human_seconds(std::chrono::duration<double>(loop.now() - began).count())),
                   10s))
      return fail(Errc::timeout, program + " did not finish");
  }
  const auto status = net::run_blocking(loop, (*process)->wait(loop.after(5s)), loop.after(6s));
  if (!status) return std::unexpected(status.error());
  if (status->success()) return (*process)->output();
  return fail(Errc::invalid, fmt::format("{} {}: {}", program, status->describe(), trim((*process)->output())));
}

// Privileges on system objects are omitted, because they differ between versions and reach beyond the database. With
// the same option, pg_restore would also omit those on the objects of extensions.
Result<void> DumpPrograms::dump(const std::string& directory, bool with_data) const {
  return execute("pg_dump",
                 {"--format=directory", "--file=" + directory, "--no-sync", "--compress=1", "--lock-wait-timeout=60s",
                  "--no-publications", "--no-subscriptions", "--exclude-schema=pg_catalog",
                  with_data ? fmt::format("--jobs={}", run_->options.jobs) : "--schema-only"},
                 &run_->source_address, "")
      .transform([](const std::string&) {});
}

// Commits need not wait: the record is committed afterwards on the same primary, and it waits for all earlier WAL.
Result<void> DumpPrograms::restore(const std::string& archive, std::vector<std::string> arguments) const {
  arguments.insert(arguments.end(),
                   {"--exit-on-error", "--no-tablespaces", "--no-publications", "--no-subscriptions", archive});
  const net::PgTarget server = run_->target_address();
  return execute("pg_restore", std::move(arguments), &server, " -c synchronous_commit=off").transform([](const auto&) {
  });
}

// An empty list selects no object, but --create adds the database itself.
Result<std::string> DumpPrograms::database_definition(const std::string& archive) const {
  return execute("pg_restore",
                 {"--create", "--use-list=/dev/null", "--no-owner", "--no-privileges", "--file=-", archive}, nullptr,
                 "");
}

}  // namespace pgdba::ops::imports
