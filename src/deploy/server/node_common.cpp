#include "deploy/server/node_common.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>

#include "base/text.h"
#include "client/observe.h"
#include "client/write_probe.h"
#include "deploy/common/pooler_login.h"
#include "deploy/common/programs.h"
#include "deploy/connections.h"
#include "deploy/server/addresses.h"
#include "deploy/server/join/join.h"
#include "deploy/server/servers.h"
#include "deploy/server/setup/adopt.h"
#include "deploy/wait.h"
#include "os/files.h"
#include "pg/server/install.h"

namespace pgdba::deploy {

namespace {

std::string short_host_name() {
  char text[256] = {};
  ::gethostname(text, sizeof text - 1);
  const std::string name = lower(text);
  return name.substr(0, name.find('.'));
}

}  // namespace

Outcome<void> need_root() {
  if (::getuid() == 0) return {};
  return give_up(Exit::usage, "only root can manage the files and services of this server",
                 "the same command with sudo");
}

Outcome<NodeFile> find_node(const NodeOptions& options) {
  const auto known = clusters_here();
  if (options.cluster.empty() && known.size() != 1) {
    if (known.empty())
      return give_up(Exit::usage, "this server does not belong to a cluster", "sudo pgdba node create --cluster NAME");
    return give_up(Exit::usage, "this server belongs to several clusters: " + join(known, ", "),
                   "the same command with --cluster " + known.front());
  }
  auto found = read_node_file(options.cluster.empty() ? known.front() : options.cluster);
  if (!found) return std::unexpected(as_failure(found.error(), "pgdba node list"));
  return *found;
}

Target node_target(const NodeFile& node) {
  Target out;
  out.name = out.scope = node.cluster;
  for (const Server& server : node.servers) {
    if (server.has_data()) out.members.push_back({server.name, https(server.address, kRestPort)});
  }
  out.cacert = node.authority_certificate();
  // Only root and the cluster's user can read the password; other users have read-only access.
  if (auto password = os::read_file(node.directory() + "/secrets/rest", 4096))
    out.credentials = {kRestUser, Secret(std::string(trim(*password)))};
  std::string problem;
  out.tls = client::tls_for(out.endpoints(), out.cacert, problem);
  return out;
}

std::string previous_address_file(const NodeFile& node) {
  return node.in_directory("previous-address");
}

Outcome<void> check_own_address(const NodeFile& node) {
  const std::string next = "sudo pgdba node set-address --cluster " + node.cluster;
  if (os::exists(previous_address_file(node)))
    return give_up(Exit::failed, fmt::format("the address change of {} has not finished", node.self.name), next);
  if (has_address(node.self.address)) return {};
  const auto own = external_addresses();
  return give_up(
      Exit::failed,
      fmt::format("{} no longer has the address {}; it has {}", node.self.name, node.self.address,
                  own.empty() ? "no external address" : join(own, ", ")),
      fmt::format("{}   (if this machine is a copy: sudo pgdba node reset --cluster {})", next, node.cluster));
}

bool membership_changing(const NodeFile& node) {
  return half_made(node) || os::exists(previous_address_file(node));
}

std::unexpected<Failure> removed_from_cluster(const NodeFile& node) {
  return give_up(Exit::failed,
                 fmt::format("{} was removed from {} and has to join again", node.self.name, node.cluster),
                 "sudo pgdba node reset --cluster " + node.cluster);
}

namespace {

// Red Hat's own packages install into /usr/bin, which is found through PATH.
std::string bin_dir_of_major(int major) {
  std::string packaged = packaged_bin_dir(std::to_string(major));
  if (os::target_exists(packaged + "/postgres")) return packaged;
  return pg::find_install("", major).value_or(pg::Install{packaged}).bin_dir;
}

}  // namespace

std::string requested_server_name(const NodeOptions& options) {
  return options.name.empty() ? short_host_name() : options.name;
}

Outcome<NodeFile> plan_node(const NodeOptions& options, const std::string& cluster, const Token* token) {
  NodeFile node;
  node.cluster = cluster;
  node.self.name = requested_server_name(options);
  if (auto problem = problem_with_server_name(node.self.name))
    return give_up(Exit::usage, fmt::format("the name of this server, {}, {}", node.self.name, *problem),
                   "the same command with --name db1");
  const auto address = choose_address(options.address, token != nullptr ? token->address : "");
  if (!address) return std::unexpected(address.error());
  node.self.address = address->address;
  node.self.dns_name = address->dns_name;
  node.self.role = parse_role(options.role).value_or(Role::data);
  if (node.self.role == Role::witness) {
    const auto program = find_etcd();
    if (!program) return std::unexpected(as_failure(program.error()));
    node.etcd_program = *program;
  }
  if (!node.self.has_data()) return node;
  std::string bin_dir = options.pg_bin_dir;
  const auto major = options.data_dir.empty() ? std::nullopt : data_major(options.data_dir);
  if (!options.data_dir.empty()) {
    node.data_dir = os::absolute(options.data_dir);
    if (!major)
      return give_up(Exit::usage, options.data_dir + " is not a PostgreSQL data directory",
                     "show data_directory   in psql prints the path");
    if (bin_dir.empty()) bin_dir = bin_dir_of_major(*major);
  }
  auto postgres = find_postgres(bin_dir);
  if (!postgres) return std::unexpected(as_failure(postgres.error()));
  if (major && postgres->major != *major)
    return give_up(Exit::usage,
                   fmt::format("{} has PostgreSQL {}, but the data directory is from version {}", postgres->bin_dir,
                               postgres->major, *major),
                   "the same command with --pg-bin-dir");
  auto etcd = find_etcd();
  if (!etcd) return std::unexpected(as_failure(etcd.error()));
  node.bin_dir = postgres->bin_dir;
  node.pg_major = postgres->major;
  node.etcd_program = *etcd;
  return node;
}

std::vector<Server> newest_servers(Context& context, const NodeFile& node) {
  if (node.self.role == Role::pooler) return node.servers;
  auto store = open_store(context.loop, node);
  if (!store) return node.servers;
  const BootTime deadline = context.loop.after(3s);
  auto servers = net::run_blocking(context.loop, read_servers(**store, node.cluster, deadline), deadline);
  return servers && !servers->empty() ? *servers : node.servers;
}

std::optional<WallTime> certificate_expiry(const std::string& path) {
  const auto expiry = os::read_file(path).and_then(net::certificate_ends);
  return expiry ? std::optional(*expiry) : std::nullopt;
}

bool half_made(const NodeFile& node) {
  return os::exists(node.in_directory("unfinished"));
}

Result<void> mark_half_made(const NodeFile& node, bool half) {
  const std::string path = node.in_directory("unfinished");
  return half ? os::write_atomic(path, "`pgdba node create` or `join` has not finished; rerun the command to resume.\n")
              : os::remove_tree(path);
}

Outcome<void> wait_until(const NodeFile& node, BootTime deadline, const std::string& what,
                         const std::function<Result<void>()>& holds) {
  for (const Wait wait(deadline, 50ms, 250ms);;) {
    auto done = holds();
    if (done) return {};
    if (!wait.more()) {
      return give_up(
          Exit::timed_out,
          fmt::format("timed out waiting for {}: {}. Started services keep running; rerun the command to resume", what,
                      done.error().text),
          how_to_see_logs(node));
    }
  }
}

Result<std::string> read_dynamic_config(Context& context, const NodeFile& node) {
  const Target target = node_target(node);
  Rest rest(context.loop, target.credentials, target.tls);
  const auto response = rest.call({.url = https(node.self.address, kRestPort) + "/config", .login = true}, 5s);
  if (!response) return std::unexpected(response.error());
  if (response->status != 200) return fail(Errc::unavailable, client::message_of(*response));
  return response->body;
}

Outcome<void> patch_dynamic_config(Context& context, const NodeFile& node, const std::string& address,
                                   const wire::JsonValue& patch, BootTime deadline, const std::string& what) {
  const Target target = node_target(node);
  Rest rest(context.loop, target.credentials, target.tls);
  const client::Call call{https(address, kRestPort) + "/config", "PATCH", wire::format_json_value(patch)};
  return wait_until(node, deadline, what, [&]() -> Result<void> {
    const auto response = rest.call(call, 5s);
    if (!response) return std::unexpected(response.error());
    if (response->status != 200) return fail(Errc::unavailable, client::message_of(*response));
    return {};
  });
}

Outcome<void> enlist_self(Context& context, const NodeFile& node, BootTime deadline) {
  auto store = open_store(context.loop, node);
  if (!store) return std::unexpected(as_failure(store.error()));
  return wait_until(node, deadline, "etcd", [&] {
    const BootTime soon = context.loop.after(2s);
    return net::run_blocking(context.loop, put_server(**store, node.cluster, node.self, soon), soon + 100ms);
  });
}

Outcome<void> wait_write(Context& context, const NodeFile& as_known, BootTime deadline, const std::string& report) {
  NodeFile node = as_known;
  Target target = node_target(node);
  Rest rest(context.loop, target.credentials, target.tls);
  bool standby = false;
  auto served = wait_until(node, deadline, "a write through the pooler", [&]() -> Result<void> {
    // The role's password is a matter of the database, so it is set where the primary is.
    const Sight status = client::observe(rest, target, 1s);
    const auto leader =
        std::ranges::find_if(node.servers, [&](const Server& server) { return status.leader == server.name; });
    if (leader == node.servers.end()) {
      // Other servers may have joined since the local list was updated.
      node.servers = newest_servers(context, node);
      target.members = node_target(node).members;
      return fail(Errc::unavailable, status.problems().empty() ? "no primary yet" : join(status.problems(), "; "));
    }
    const auto secrets = ensure_secrets(node);  // the keeper may have fetched rotated passwords
    if (!secrets) return std::unexpected(secrets.error());
    if (auto set =
            ensure_pooler_login(context.loop, superuser_at(node, leader->address, kPostgresPort), secrets->pooler, 3s);
        !set)
      return set;
    standby = status.standby_cluster();
    const auto probe = standby ? client::read_once : client::write_once;
    return probe(context.loop, superuser_at(node, "127.0.0.1", kPoolerPort), 5s);
  });
  if (served && !report.empty())
    context.progress.phase(standby ? "a read through this server's pooler succeeded" : report);
  return served;
}

Outcome<std::string> join_line(const Context& context, const NodeFile& node, int servers, Role role) {
  auto lock = os::FileLock::take(node.tokens() + ".lock", 5s);
  if (!lock) return std::unexpected(as_failure(lock.error()));
  std::vector<IssuedToken> tokens;
  if (auto text = os::read_file(node.tokens())) {
    auto read = parse_issued(*text);
    if (!read) return std::unexpected(as_failure(read.error()));
    tokens = std::move(*read);
  }
  // Expired tokens are kept for a day, so that a late request gets a specific error.
  const WallTime now = context.loop.wall_now();
  std::erase_if(tokens, [&](const IssuedToken& token) { return token.ends + std::chrono::hours(24) < now; });
  auto secret = generate_secret();
  auto certificate = os::read_file(node.authority_certificate());
  if (!secret) return std::unexpected(as_failure(secret.error()));
  if (!certificate) return std::unexpected(as_failure(certificate.error()));
  auto print = net::fingerprint(*certificate);
  if (!print) return std::unexpected(as_failure(print.error()));
  const WallTime ends = std::chrono::floor<std::chrono::seconds>(now + kTokenLives);
  tokens.push_back({token_hash(*secret, role), ends, servers, {}});
  if (auto done = os::write_atomic(node.tokens(), format_issued(tokens)); !done)
    return std::unexpected(as_failure(done.error()));
  const std::string flag = role == Role::data ? "" : fmt::format("--role {} ", role_name(role));
  const std::string command = role == Role::site ? "create --standby-of " : "join " + flag;
  return "sudo pgdba node " + command + format_token({node.cluster, node.self.address, ends, *print, *secret});
}

void print_connection(const Context& context, const NodeFile& node) {
  std::vector<net::PgTarget> poolers;
  for (const Server& server : node.servers) {
    if (server.has_data()) poolers.push_back(superuser_at(node, server.address, kPoolerPort));
  }
  if (node.self.role == Role::pooler) poolers = {superuser_at(node, "127.0.0.1", kPoolerPort)};
  context.progress.say("applications: " + application_url(with_dns_names(poolers, node.dns_names())));
  context.progress.say("this URL is for libpq; for JDBC, pgx and node-postgres, see docs/connect.md");
  if (!node.self.has_data()) return;
  context.progress.say(fmt::format("superuser: sudo -u postgres PGPASSFILE={} psql -h 127.0.0.1 -p {} postgres",
                                   node.passfile(), kPoolerPort));
}

}  // namespace pgdba::deploy
