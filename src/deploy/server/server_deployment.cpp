#include "deploy/server/server_deployment.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>

#include "deploy/server/etcd/etcd_check.h"
#include "deploy/server/node_common.h"
#include "deploy/server/node_copy.h"
#include "deploy/server/pooler_check.h"
#include "os/files.h"

namespace pgdba::deploy {

Outcome<os::Identity> ServerDeployment::owner() const {
  return os::choose_identity(node_.state()).transform_error([](const Error& error) { return as_failure(error); });
}

void ServerDeployment::check_etcd(Context& context, FullSight& full, Duration timeout) const {
  full.quorum = check_etcd_quorum(context, node_, timeout);
  full.sight.conditions.append_range(full.quorum->problems);
}

void ServerDeployment::check_poolers(Context& context, Sight& status, Duration timeout) const {
  add_pooler_findings(context.loop, node_, timeout, status);
}

size_t ServerDeployment::pooler_count() const {
  return node_.poolers.size() + static_cast<size_t>(std::ranges::count_if(node_.servers, &Server::has_data));
}

Hints ServerDeployment::hints(const std::string& service) const {
  const std::string where = service.empty() ? "" : fmt::format("   (on {})", service);
  const std::string start = "sudo pgdba node start" + (target().named_explicitly ? " --cluster " + node_.cluster : "");
  Hints out = ExternalDeployment::hints(service);
  out.start = start + where;
  out.logs = "sudo pgdba logs" + target().flag() + where;
  out.data_dir = node_.data();
  out.disable_recovery = fmt::format(
      "on each host with a pooler, add transaction_recovery = off at the top of {}, then: sudo systemctl restart "
      "pgdba-{}-pooler",
      node_.in_directory("pooler.local.ini"), node_.cluster);
  out.start_cluster = out.check_etcd = start +
                                       "   (on each server that is down; if none is, check the network; if most have "
                                       "lost their etcd data: sudo pgdba node rebuild-etcd)";
  if (::getuid() != 0 && target().name == node_.cluster) out.fix_credentials = "the same command with sudo";
  if (!node_.self.has_data()) out.fix_credentials = "the same command on a data server";
  return out;
}

LocalFiles ServerDeployment::files() const {
  LocalFiles out;
  out.disks = {{node_.self.name, node_.state()}};
  if (node_.self.role != Role::witness) {
    out.secrets_dir = node_.in_directory("secrets");
    out.pooler_ini = node_.pooler_ini();
  }
  if (node_.self.has_data()) {
    out.passfile = node_.passfile();
    out.add_member(node_.self.name, node_.data(), "");
    out.disks = {{node_.self.name, node_.state()}, {node_.self.name, node_.data() + "/pg_wal"}};
  }
  for (const char* name : {"node.json", "patroni.yml", "pooler.ini", "pooler.local.ini", "etcd.yml"})
    out.configs.push_back({name, node_.in_directory(name)});
  for (const std::string& name : os::list_folder(node_.in_state("log")))
    out.logs.push_back({name, node_.in_state("log/") + name});
  return out;
}

std::vector<CertificateExpiry> ServerDeployment::certificates(Context& context) const {
  std::vector<CertificateExpiry> out;
  std::vector<Server> hosts = newest_servers(context, node_);
  hosts.insert(hosts.end(), node_.poolers.begin(), node_.poolers.end());
  for (const Server& server : hosts) {
    const auto own = server.name == node_.self.name ? certificate_expiry(node_.certificate()) : std::nullopt;
    out.push_back({server.name, own ? own : parse_utc(server.certificate_ends)});
  }
  out.push_back({"", certificate_expiry(node_.authority_certificate())});
  return out;
}

Outcome<Connections> ServerDeployment::connections() const {
  if (auto registered = ExternalDeployment::connections()) return registered;
  if (!node_.self.has_data())
    return give_up(Exit::refused, "this host does not have the superuser's password",
                   "the same command on a data server");
  if (::access(node_.passfile().c_str(), R_OK) != 0)
    return give_up(
        Exit::failed, os::errno_text("could not read the superuser's password from " + node_.passfile()),
        ::getuid() != 0 ? "the same command with sudo" : "sudo pgdba cluster set-password postgres" + target().flag());
  // This server comes first, because a failed server delays each connection by the timeout.
  std::vector<std::string> addresses = {node_.self.address};
  for (const Server& server : node_.servers) {
    if (server.name != node_.self.name && server.has_data()) addresses.push_back(server.address);
  }
  Connections out;
  out.dns_names = dns_names();
  for (const std::string& host : addresses) {
    out.members.push_back(superuser_at(node_, host, kPostgresPort));
    out.poolers.push_back(superuser_at(node_, host, kPoolerPort));
  }
  return out;
}

Outcome<void> ServerDeployment::check_not_a_copy(net::Loop& loop) const {
  return refuse_copy(loop, node_);
}

Outcome<PsqlLaunch> ServerDeployment::psql(Context& context) const {
  if (auto own = check_not_a_copy(context.loop); !own) return std::unexpected(own.error());
  return connections().transform(
      [&](const Connections& found) { return PsqlLaunch{found, node_.bin_dir, node_.pg_major}; });
}

ConnectionInfo ServerDeployment::member_connection(const Sight& status, size_t index) const {
  const MemberSight& member = status.members[index];
  // The member's key, which has its address, expires while etcd is slow.
  const auto server = std::ranges::find(node_.servers, member.name, &Server::name);
  const std::string& host = member.host.empty() && server != node_.servers.end() ? server->address : member.host;
  ConnectionInfo out{member.name, superuser_at(node_, host, member.port.value_or(kPostgresPort)), {}, {}};
  out.psql = fmt::format("sudo -u postgres PGPASSFILE={} psql -h {} -p {}", node_.passfile(), host, out.target.port);
  if (::access(node_.passfile().c_str(), R_OK) != 0) out.closed = "only root can query PostgreSQL: sudo pgdba doctor";
  if (!node_.self.has_data())
    out.closed = "this host does not have the superuser's password: run doctor on a data server";
  if (host.empty()) out.closed = "its address is not known";
  return out;
}

Outcome<PasswordStore> ServerDeployment::password_store() const {
  if (::getuid() != 0)
    return give_up(Exit::usage, "only root can change the files of this server", "the same command with sudo");
  if (node_.self.role == Role::witness)
    return give_up(Exit::refused, "a witness stores no passwords", "the same command on a data server");
  const auto write = [this](const Secrets& secrets) -> Result<void> {
    if (!node_.self.has_data() && !(secrets.superuser.empty() && secrets.replication.empty() && secrets.rewind.empty()))
      return fail(Errc::denied, fmt::format("a pooler host stores only the password of {}", kPoolerUser));
    return write_secrets(node_, secrets).and_then([&] { return write_settings(node_, secrets, false); });
  };
  return owner().transform([&](const os::Identity& user) {
    return PasswordStore{user, node_.self.name, [this] { return ensure_secrets(node_); }, write};
  });
}

Done ServerDeployment::down(Context&, const DownOptions& options) const {
  return give_up(
      Exit::refused, fmt::format("`down` cannot stop {}: each of its servers manages its own services", target().name),
      options.purge ? fmt::format("sudo pgdba node leave --cluster {}   removes this server", node_.cluster)
                    : fmt::format("sudo pgdba stop{} all   on each server, the leader last", target().flag()));
}

Outcome<void> ServerDeployment::check_repository(const std::string& directory) const {
  if (!in_protected_home(directory)) return {};
  if (node_.data_in_home()) {
    const std::string writable = os::real_path(node_.data_dir.substr(0, node_.data_dir.rfind('/')));
    const std::string resolved = os::real_path(directory);
    if (!in_protected_home(resolved) || (resolved + "/").starts_with(writable + "/")) return {};
  }
  return give_up(Exit::refused,
                 directory + " is in a home directory, where systemd does not let the services write (ProtectHome)",
                 fmt::format("sudo pgdba backup enable{} --repo /backup", target().flag()));
}

}  // namespace pgdba::deploy
