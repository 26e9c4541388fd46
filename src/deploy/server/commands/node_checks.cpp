// The checks and warnings that precede any change by `pgdba node create` and `join`.
#include <fmt/format.h>
#include <sys/statvfs.h>
#include <sys/timex.h>

#include <algorithm>

#include "backup/repository.h"
#include "base/human.h"
#include "base/postgres_versions.h"
#include "base/text.h"
#include "dcs/health.h"
#include "deploy/common/programs.h"
#include "deploy/server/addresses.h"
#include "deploy/server/dns_names.h"
#include "deploy/server/join/join_checks.h"
#include "deploy/server/join/locales.h"
#include "deploy/server/node_common.h"
#include "deploy/server/setup/adopt.h"
#include "os/files.h"
#include "os/packages.h"
#include "os/ports.h"

namespace pgdba::deploy {

namespace {

constexpr uint64_t kLeastDisk = 1024ull * 1024 * 1024;

std::vector<uint16_t> ports_of_role(Role role) {
  if (role == Role::pooler) return {kPoolerPort};
  if (role == Role::witness) return {kEtcdPort, kEtcdPeerPort, kJoinPort};
  return {kPostgresPort, kRestPort, kPoolerPort, kEtcdPort, kEtcdPeerPort, kJoinPort};
}

std::string said_by(const std::vector<std::string>& command) {
  auto output = run_for_output(command, kQuickProgram);
  return output ? *output : "";
}

// The RPM packages of the PostgreSQL project have a service for each version.
std::string postgres_unit(const NodeFile& node) {
  return node.bin_dir.starts_with("/usr/pgsql-") ? fmt::format("postgresql-{}", node.pg_major) : "postgresql";
}

// The servers connect to each other by address. The certificate includes the name for clients.
std::optional<std::string> name_hint(const Server& self) {
  if (!self.dns_name.empty()) return std::nullopt;
  const auto found = addresses_of_name(self.name, 2s).value_or(std::vector<std::string>());
  if (std::ranges::any_of(found, [](const std::string& address) { return can_listen(address, 0); }))
    return std::nullopt;
  return fmt::format("the name {0} {1}: clients must use {2} until DNS or /etc/hosts contains \"{2} {0}\"", self.name,
                     found.empty() ? "does not resolve" : "resolves to another machine, " + join(found, ", "),
                     self.address);
}

// pgdba does not change firewall rules; it only lists the ports that must be open.
std::optional<std::string> firewall_hint(Role role) {
  if (role == Role::pooler) return std::nullopt;
  std::vector<std::string> ports;
  for (uint16_t port : ports_of_role(role)) ports.push_back(std::to_string(port));
  if (role == Role::data) ports.push_back(std::to_string(backup::kServerPort));
  if (said_by({"ufw", "status"}).find("Status: active") != std::string::npos)
    return fmt::format(
        "ufw is active. For each of the other servers: sudo ufw allow proto tcp from ADDRESS to any port {}",
        join(ports, ","));
  if (said_by({"firewall-cmd", "--state"}).starts_with("running"))
    return fmt::format(
        "firewalld is active. For the other servers: sudo firewall-cmd --add-port={}/tcp, and again with --permanent",
        join(ports, "/tcp --add-port="));
  for (const std::string& line : split(said_by({"nft", "list", "ruleset"}), '\n')) {
    if (line.find("hook input") != std::string::npos && line.find("policy drop") != std::string::npos)
      return fmt::format("nftables drops incoming traffic by default: TCP ports {} must be open to the other servers",
                         join(ports, ", "));
  }
  return std::nullopt;
}

void check_protected_paths(const NodeFile& node, std::vector<std::string>& problems) {
  const auto check = [&](const std::string& path, const char* destination) {
    if (!path.empty() && in_protected_home(path))
      problems.push_back(
          fmt::format("{} is in a home directory, which systemd hides from the services (ProtectHome): move it to {}",
                      path, destination));
  };
  check(os::real_path("/proc/self/exe"), "/usr/local/bin");
  check(node.etcd_program, "/usr/local/bin");
  check(node.state(), "/srv");
  if (node.data_in_home()) return;
  check(node.bin_dir, "/opt");
  check(node.data_dir, "/srv");
}

void check_free_ports(const NodeFile& node, std::vector<std::string>& problems) {
  const std::vector<std::string> others = clusters_here();
  const size_t earlier_problems = problems.size();
  for (const uint16_t port : ports_of_role(node.self.role)) {
    if (can_listen(node.self.address, port) && can_listen("127.0.0.1", port)) continue;
    std::string text = os::describe_holder(os::find_holder(port));
    if (others.empty() && port == kPostgresPort)
      text += fmt::format(" (the distribution's own server: sudo systemctl disable --now {})", postgres_unit(node));
    if (others.empty() && port == kEtcdPort)
      text += " (the distribution's own etcd: sudo systemctl disable --now etcd)";
    problems.push_back(std::move(text));
  }
  if (others.empty() || problems.size() == earlier_problems) return;
  problems.push_back(
      fmt::format("this server belongs to cluster {0} (to remove it: sudo pgdba node leave --cluster {0})", others[0]));
}

}  // namespace

bool in_protected_home(const std::string& path) {
  const auto in_home = [](const std::string& name) {
    return name.starts_with("/home/") || name.starts_with("/root/") || name.starts_with("/run/user/");
  };
  return has_systemd() && (in_home(path + "/") || in_home(os::real_path(path) + "/"));
}

Outcome<void> check_server(const NodeFile& node) {
  std::vector<std::string> problems;
  for (const std::string& directory : {node.directory(), node.state()}) {
    if (!os::list_folder(directory).empty()) problems.push_back(directory + " contains unrelated files");
  }
  if (auto problem = node.data_dir.empty() ? std::nullopt : problem_with_data(node.data_dir))
    problems.push_back(*problem);
  check_protected_paths(node, problems);
  check_free_ports(node, problems);
  if (auto good = check_locales({kLocale}, installed_locales()); !good && node.data_dir.empty() && node.self.has_data())
    problems.push_back(good.error().text);
  // Without it PostgreSQL before 15 collects no statistics, and so never vacuums.
  if (run_for_output({"getent", "hosts", "localhost"}, 10s).value_or("").empty())
    problems.emplace_back("the name localhost does not resolve (/etc/hosts needs \"127.0.0.1 localhost\")");
  if (auto supported = check_etcd_is_supported(node.etcd_program); !supported)
    problems.push_back(supported.error().text);
  struct statvfs disk{};
  if (node.self.role != Role::pooler && ::statvfs("/var/lib", &disk) == 0 && disk.f_bavail * disk.f_frsize < kLeastDisk)
    problems.push_back(fmt::format("/var/lib has only {} left", human_bytes(disk.f_bavail * disk.f_frsize)));
  if (problems.empty()) return {};
  return give_up(Exit::refused, join(problems, "; ") + ". Nothing was changed",
                 "fix these problems, then rerun the command");
}

void warn_about_server(const Context& context, const NodeFile& node) {
  const std::string version = etcd_version_of(node.etcd_program);
  if (!version.empty() && dcs::ends_renewed_leases(version)) {
    context.progress.warn(
        fmt::format("etcd {} can revoke a healthy primary's leader lock after the etcd leader stalls; 3.4.31, "
                    "3.5.13 and later "
                    "are not affected",
                    version));
  }
  if (auto hint = name_hint(node.self)) context.progress.warn(*hint);
  timex kernel{};
  if (::adjtimex(&kernel) == TIME_ERROR)
    context.progress.warn("the clock of this server is not synchronized; certificate and token expiry depend on it: " +
                          os::install_hint(os::Package::chrony));
  if (const std::string warning = unknown_pg_version_warning(node.pg_major); !warning.empty())
    context.progress.warn(warning);
  if (auto hint = firewall_hint(node.self.role)) context.progress.warn(*hint);
}

}  // namespace pgdba::deploy
