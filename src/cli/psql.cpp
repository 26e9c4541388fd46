// `pgdba psql [--replica]`: becomes psql, connected to the leader or to a standby, with the password from the passfile.
#include <fmt/format.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <cstring>

#include "cli/commands.h"
#include "os/files.h"

namespace pgdba::cli {

namespace {

// The cluster's folder, and with it the name of its programs' folder, belongs to the cluster's user. Root runs only what
// nobody else can have put there.
bool may_run(const std::string& program) {
  if (::access(program.c_str(), X_OK) != 0) return false;
  if (::getuid() != 0) return true;
  char* real = ::realpath(program.c_str(), nullptr);
  if (real == nullptr) return false;
  std::string path = real;
  ::free(real);
  for (;; path.resize(path.rfind('/'))) {
    struct stat info {};
    if (::stat(path.empty() ? "/" : path.c_str(), &info) != 0 || info.st_uid != 0 || (info.st_mode & 022) != 0) return false;
    if (path.empty()) return true;
  }
}

// No value of target_session_attrs selects a standby leader, so the hosts are ordered instead. False: there is none.
bool order_standby_hosts(CommandContext& context, const Deployment& deployment, bool replica, std::vector<net::PgTarget>& hosts) {
  const Target& target = deployment.target();
  client::Rest rest(context.loop, target.credentials, target.tls);
  const Sight sight = client::observe(rest, target, 500ms);
  if (!sight.standby_cluster()) return false;
  const net::PgTarget leader = deployment.member_connection(sight, static_cast<size_t>(sight.leader_sight() - sight.members.data())).target;
  std::ranges::stable_partition(hosts, [&](const net::PgTarget& host) { return (host.host == leader.host && host.port == leader.port) != replica; });
  return true;
}

// libpq has no environment variables for keepalives. A service provides defaults that the user's arguments override; its
// file includes the user's own services. There is no tcp_user_timeout, which would abort a COPY that waits for a lock.
void enable_keepalives() {
  const char* configured = std::getenv("PGSERVICEFILE");
  const char* home = std::getenv("HOME");
  const std::string own = configured != nullptr ? configured : fmt::format("{}/.pg_service.conf", home != nullptr ? home : "");
  const std::string text = "[pgdba_psql]\nkeepalives_idle=10\nkeepalives_interval=5\nkeepalives_count=4\n" + os::read_file(own).value_or("");
  os::Fd file(::memfd_create("pg_service.conf", 0));
  const std::string path = fmt::format("/proc/{}/fd/{}", ::getpid(), file.get());
  if (!file || ::write(file.get(), text.data(), text.size()) != std::ssize(text) || os::read_file(path).value_or("") != text) return;
  file.release();  // psql inherits it
  ::setenv("PGSERVICEFILE", path.c_str(), 1);
  ::setenv("PGSERVICE", "pgdba_psql", 1);
}

}  // namespace

Done psql(CommandContext& context, const PsqlOptions& options) {
  const auto found = deploy::find_deployment(context, options.target);
  if (!found) return tl::unexpected(found.error());
  auto launch = (*found)->psql(context);
  if (!launch) return tl::unexpected(launch.error());
  if (!launch->warning.empty() && context.terminal.interactive() && ::isatty(STDERR_FILENO) != 0) context.terminal.warn(launch->warning);
  const std::string own = launch->bin_dir + "/psql";
  const std::string program = !launch->bin_dir.empty() && may_run(own) ? own : "psql";
  const bool standby = order_standby_hosts(context, **found, options.replica, launch->connections.members);
  for (const auto& [name, value] : launch->connections.libpq_variables()) ::setenv(name.c_str(), value.c_str(), 1);
  // "read-write" rejects a primary with default_transaction_read_only, but libpq 13 has no other value.
  const char* leader = launch->pg_major == 13 ? "read-write" : "primary";
  ::setenv("PGTARGETSESSIONATTRS", standby ? "any" : options.replica ? "standby" : leader, 1);
  ::setenv("PGUSER", "postgres", 0);
  ::setenv("PGDATABASE", "postgres", 0);
  ::setenv("PGCONNECT_TIMEOUT", "3", 0);
  ::unsetenv("PGPASSWORD");
  ::unsetenv("PGHOSTADDR");
  ::unsetenv("PGSERVICE");
  enable_keepalives();
  std::vector<std::string> arguments = {program};
  arguments.insert(arguments.end(), options.arguments.begin(), options.arguments.end());
  std::vector<char*> argv;
  for (std::string& argument : arguments) argv.push_back(argument.data());
  argv.push_back(nullptr);
  ::execvp(program.c_str(), argv.data());
  return give_up(Exit::failed, fmt::format("cannot run psql: {}", std::strerror(errno)),
                 "sudo apt-get install postgresql-client");
}

}  // namespace pgdba::cli
