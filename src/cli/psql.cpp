// `pgdba psql [--replica]`: becomes psql, connected to the leader or to a standby, with the password from the passfile.
#include <fmt/format.h>
#include <getopt.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <cstring>

#include "base/postgres_versions.h"
#include "base/text.h"
#include "cli/commands.h"
#include "ops/action.h"
#include "ops/client_programs.h"
#include "os/packages.h"

namespace pgdba::cli {

namespace {

// target_session_attrs can neither select a standby leader nor reject a primary without the leader lock. Therefore the
// leader comes first, or last for `replica`, and during a pause, members that may have been promoted by hand are removed.
// Returns whether the leader is a standby leader.
bool select_hosts(CommandContext& context, const Deployment& deployment, bool replica, std::vector<net::PgTarget>& hosts) {
  const Target& target = deployment.target();
  client::Rest rest(context.loop, target.credentials, target.tls);
  Sight status = client::observe(rest, target, 500ms);
  if (!status.leader) status = client::observe(rest, target, client::kSlowMemberTimeout);
  for (size_t index = 0; index < status.members.size(); ++index) {
    const MemberSight& member = status.members[index];
    const net::PgTarget address = deployment.member_connection(status, index).target;
    const auto is_member = [&](const net::PgTarget& host) { return host.host == address.host && host.port == address.port; };
    if (status.leader == member.name) {
      std::ranges::stable_partition(hosts, [&](const net::PgTarget& host) { return is_member(host) != replica; });
    } else if (status.pause) {
      const bool is_primary = wire::is_unlocked_primary(status, member);
      if (is_primary)
        context.terminal.warn(fmt::format("{} runs as a primary without the leader lock: writes to it may be lost", member.name));
      if (status.leader && !replica && hosts.size() > 1 && (is_primary || !member.status)) std::erase_if(hosts, is_member);
    }
  }
  if (!status.leader && !replica && status.members.size() > 1) context.terminal.warn("could not determine the leader; connecting to any primary");
  return status.standby_cluster();
}

// libpq 13 cannot select a standby, so only the members that are replicating now are listed.
Outcome<void> keep_replicas(CommandContext& context, const Deployment& deployment, std::vector<net::PgTarget>& hosts) {
  const Target& target = deployment.target();
  client::Rest rest(context.loop, target.credentials, target.tls);
  const Sight sight = client::observe(rest, target, 2s);
  std::erase_if(hosts, [&](const net::PgTarget& host) {
    for (size_t index = 0; index < sight.members.size(); ++index) {
      const net::PgTarget member = deployment.member_connection(sight, index).target;
      if (member.host == host.host && member.port == host.port) return !sight.members[index].replicates();
    }
    return true;
  });
  if (hosts.empty()) return give_up(Exit::failed, "no replica is streaming", "pgdba status");
  return {};
}

// Returns the database name in psql's arguments, as a pointer into them; null if there is none.
const char* find_database_argument(std::vector<char*> argv) {
  static constexpr const char* kWithValue[] = {"dbname", "command", "file", "field-separator", "host", "log-file", "output", "port", "pset",
                                               "record-separator", "table-attr", "username", "set", "variable"};
  std::vector<option> options;
  for (const char* name : kWithValue) options.push_back({name, required_argument, nullptr, options.empty() ? 'd' : '?'});
  for (const char* name : {"field-separator-zero", "record-separator-zero"}) options.push_back({name, no_argument, nullptr, '?'});
  options.push_back({});
  const int count = static_cast<int>(argv.size()) - 1;
  const char* database = nullptr;
  opterr = optind = 0;
  for (int letter = 0; (letter = ::getopt_long(count, argv.data(), "c:d:f:F:h:L:o:p:P:R:T:U:v:", options.data(), nullptr)) != -1;) {
    if (letter == 'd') database = optarg;
  }
  return database != nullptr ? database : argv[static_cast<size_t>(optind)];
}

std::vector<char*> argv_of(std::vector<std::string>& arguments) {
  std::vector<char*> argv;
  for (std::string& argument : arguments) argv.push_back(argument.data());
  argv.push_back(nullptr);
  return argv;
}

// libpq has no environment variables for keepalives, so the database name becomes a connection string, unless it is one
// already. There is no tcp_user_timeout, which would abort a COPY that waits for a lock.
void enable_keepalives(std::vector<std::string>& arguments) {
  const std::string keepalives = "keepalives_idle=10 keepalives_interval=5 keepalives_count=4";
  const char* found = find_database_argument(argv_of(arguments));
  if (found == nullptr) {
    arguments.insert(arguments.begin() + 1, "--dbname=" + keepalives);
    return;
  }
  const std::string name = found;
  if (name.empty() || name.find_first_of("=:'\\") != std::string::npos) return;
  for (std::string& argument : arguments) {
    if (argument.data() + argument.size() != found + name.size()) continue;
    argument.replace(argument.size() - name.size(), name.size(), fmt::format("{} dbname='{}'", keepalives, name));
    return;
  }
}

}  // namespace

Done psql(CommandContext& context, const PsqlOptions& options) {
  const auto found = deploy::find_deployment(context, options.target);
  if (!found) return std::unexpected(found.error());
  auto launch = (*found)->psql(context);
  if (!launch) return std::unexpected(launch.error());
  if (!launch->warning.empty() && context.terminal.interactive() && ::isatty(STDERR_FILENO) != 0) context.terminal.warn(launch->warning);
  const std::string own = launch->bin_dir + "/psql";
  const std::string program = !launch->bin_dir.empty() && ops::may_run(own) ? own : "psql";
  const bool standby = select_hosts(context, **found, options.replica, launch->connections.members);
  const int major = program == own && launch->pg_major != 0 ? launch->pg_major : ops::client_major(program).value_or(kNewestMajor);
  const bool selects_roles = pg_has(major, PgFeature::session_attrs_primary_standby);
  const bool lists_replicas = options.replica && !standby && !selects_roles;
  if (lists_replicas) {
    if (auto found_replica = keep_replicas(context, **found, launch->connections.members); !found_replica) return std::unexpected(found_replica.error());
  }
  for (const auto& [name, value] : launch->connections.libpq_variables()) ::setenv(name.c_str(), value.c_str(), 1);
  // "read-write" rejects a primary with default_transaction_read_only, but libpq 13 has no other value.
  const char* leader = selects_roles ? "primary" : "read-write";
  ::setenv("PGTARGETSESSIONATTRS", standby || lists_replicas ? "any" : options.replica ? "standby" : leader, 1);
  ::setenv("PGUSER", "postgres", 0);
  ::setenv("PGDATABASE", "postgres", 0);
  ::setenv("PGCONNECT_TIMEOUT", "3", 0);
  ::unsetenv("PGPASSWORD");
  ::unsetenv("PGHOSTADDR");
  ::unsetenv("PGSERVICE");
  std::vector<std::string> arguments = {program};
  arguments.insert(arguments.end(), options.arguments.begin(), options.arguments.end());
  enable_keepalives(arguments);
  ::execvp(program.c_str(), argv_of(arguments).data());
  return give_up(Exit::failed, fmt::format("cannot run psql: {}", std::strerror(errno)),
                 os::install_hint(os::Package::psql));
}

}  // namespace pgdba::cli
