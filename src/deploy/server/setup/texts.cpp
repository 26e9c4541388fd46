#include "deploy/server/setup/texts.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "deploy/common/programs.h"
#include "deploy/config/node_files.h"
#include "deploy/server/addresses.h"
#include "wire/json_value.h"

namespace pgdba::deploy {

namespace {

using wire::JsonValue;

constexpr std::string_view kWritten = "Written by `pgdba node`, and again when servers join or leave.";

CommonConfig common_config(const NodeFile& node) {
  std::vector<std::string> hosts;
  for (const std::string& url : node.etcd_urls()) hosts.push_back(url.substr(url.find("://") + 3));
  return {std::string(kWritten), node.cluster, hosts, {{node.authority_certificate(), node.certificate(), node.key()}}};
}

std::vector<std::string> variables_of(const Service& service) {
  std::vector<std::string> out;
  if (service.name != "etcd") return out;
  for (const auto& [name, value] : etcd_variables()) out.push_back(fmt::format("{}={}", name, value));
  return out;
}

std::string agent_endpoints(const NodeFile& node) {
  std::vector<std::string> agents;
  for (const Server& server : node.servers) {
    if (server.has_data()) agents.push_back(host_port(server.address, kRestPort));
  }
  return "https://" + join(agents, ",");
}

}  // namespace

// An adopted server keeps its higher limits and its logical WAL level.
BootstrapConfig bootstrap_config(const NodeFile& node) {
  const auto adopted = [&](const char* name) { return node.adopted.contains(name) ? node.adopted.at(name) : ""; };
  const auto limit = [&](const char* name, int64_t min) { return std::max(min, parse_int(adopted(name)).value_or(0)); };
  BootstrapConfig out;
  out.delay = 0;
  out.adopts = !node.data_dir.empty();
  out.replica_lease = true;
  out.tuning = node.tuning;
  out.dcs = node.initial_config;
  out.parameters = {{"max_connections", limit("max_connections", kMaxConnections)},
                    {"max_wal_senders", limit("max_wal_senders", 16)},
                    {"max_replication_slots", 16},
                    {"max_slot_wal_keep_size", "10GB"}};
  for (const char* name : {"max_worker_processes", "max_prepared_transactions", "max_locks_per_transaction"}) {
    if (const int64_t value = limit(name, 0); value > 0) out.parameters.emplace_back(name, value);
  }
  if (adopted("wal_level") == "logical") out.parameters.emplace_back("wal_level", "logical");
  return out;
}

std::string agent_text(const NodeFile& node, const Secrets& secrets, bool first) {
  PatroniConfig config;
  config.name = node.self.name;
  config.rest_listen = host_port(wildcard_host(node.self.address), kRestPort);
  config.rest_address = host_port(node.self.address, kRestPort);
  config.postgres_listen = fmt::format("{},127.0.0.1:{}", url_host(node.self.address), kPostgresPort);
  config.postgres_address = host_port(node.self.address, kPostgresPort);
  config.data_dir = node.data();
  config.bin_dir = node.bin_dir;
  config.socket_dir = node.in_state("run");
  config.pgpass = node.in_state("pgpass.agent");
  config.superuser = {kSuperuser, secrets.superuser};
  config.replication = {kReplicator, secrets.replication};
  config.rewind = {kRewinder, secrets.rewind};
  config.rest = {kRestUser, secrets.rest};
  config.pg_hba = {
      {"local", "all", "all"}, {"hostssl", "all", "all", "all"}, {"hostssl", "replication", kReplicator, "all"}};
  if (first) config.bootstrap = bootstrap_config(node);
  return generate_patroni_yaml(common_config(node), config);
}

std::string pooler_text(const NodeFile& node) {
  PoolerIniConfig config;
  config.listen_addr = "*";
  config.listen_port = kPoolerPort;
  config.auth_file = node.in_directory("userlist.txt");
  config.auth_seed_file = node.in_state("salt.seed");
  config.include = node.in_directory("pooler.local.ini");
  if (node.retry_transactions) config.transaction_recovery = "retry";
  if (node.current_reads) config.max_staleness = "auto";
  if (node.self.role == Role::pooler) config.cluster_agents = agent_endpoints(node);
  return generate_pooler_ini(common_config(node), config);
}

std::string passfile_text(const Secrets& secrets) {
  std::string out = fmt::format("# {}\n", kWritten);
  for (uint16_t port : {kPoolerPort, kPostgresPort})
    out += fmt::format("*:{}:*:{}:{}\n", port, kSuperuser, passfile_field(secrets.superuser));
  return out;
}

std::string etcd_text(const NodeFile& node, const EtcdStart& start) {
  const std::string client = https(node.self.address, kEtcdPort), peer = https(node.self.address, kEtcdPeerPort);
  const auto security = [&] {
    JsonValue out;
    return out.set("cert-file", node.certificate())
        .set("key-file", node.key())
        .set("trusted-ca-file", node.authority_certificate())
        .set("client-cert-auth", true);
  };
  JsonValue yaml, outputs;
  yaml.set("name", node.self.name)
      .set("data-dir", node.in_state("etcd"))
      .set("listen-client-urls", client + "," + https("127.0.0.1", kEtcdPort))
      .set("advertise-client-urls", client)
      .set("listen-peer-urls", peer)
      .set("initial-advertise-peer-urls", peer)
      .set("initial-cluster", start.members)
      .set("initial-cluster-token", "pgdba-" + node.cluster + start.anew)
      .set("initial-cluster-state", start.joins ? "existing" : "new")
      .set("client-transport-security", security())
      .set("peer-transport-security", security())
      .set("pre-vote", true)
      .set("election-timeout", 700)  // etcd waits up to twice as long, which is less than the default failure_timeout
      .set("enable-grpc-gateway", true)  // off by itself in 3.4 when the settings come from a file
      .set("auto-compaction-mode", "periodic")
      .set("auto-compaction-retention", "5m")
      .set("logger", "zap")
      .set("log-level", "warn")
      .set("log-outputs", outputs.add("stderr"));
  return fmt::format("# {}\n{}", kWritten, wire::format_yaml_value(yaml));
}

std::vector<Service> services(const NodeFile& node) {
  std::vector<Service> out;
  // etcd reports readiness only with a quorum, and the server's boot must not wait for that.
  if (node.self.etcd) out.push_back({"etcd", "etcd", {node.etcd_program, "--config-file=" + node.etcd_yaml()}, false});
  if (node.self.has_data())
    out.push_back({"agent", "PostgreSQL and its HA agent", {"self", "agent", node.yaml()}, true, true});
  if (node.self.role != Role::witness)
    out.push_back({"pooler", "connection pooler", {"self", "pooler", node.pooler_ini()}});
  out.push_back({"keeper", "join service and address updates", {"self", "keeper", node.cluster}});
  return out;
}

std::string unit_name(const NodeFile& node, const Service& service) {
  return fmt::format("pgdba-{}-{}.service", node.cluster, service.name);
}

std::string unit_text(const NodeFile& node, const Service& service, const std::string& program,
                      const std::string& user) {
  std::vector<std::string> argv = service.argv;
  if (argv.front() == "self") argv.front() = program;
  // etcd and keeper lose nothing by being killed, and must not hold up the shutdown of a server that is cut off.
  const int stop_s = service.name == "pooler" ? 90 : 15;
  // On SIGTERM the agent switches over and stops PostgreSQL, which may have much to write. SIGUSR2 and SIGKILL stop
  // only the agent: its child processes keep running, and the next agent adopts them.
  std::string own = service.keeps_children
                        ? "KillMode=process\nRestartKillSignal=SIGUSR2\nTimeoutStopSec=10min\nOOMScoreAdjust=-900\n"
                        : fmt::format("TimeoutStopSec={}\nOOMScoreAdjust=-500\n", stop_s);
  // systemd deletes a private /tmp when the main process exits, even if PostgreSQL keeps running.
  if (!service.keeps_children) own += "PrivateTmp=yes\n";
  // On SIGTERM the pooler would wait for idle clients, which an application's own pool never closes; on SIGINT only for
  // transactions.
  if (service.name == "pooler") own += "KillSignal=SIGINT\n";
  for (const std::string& variable : variables_of(service)) own += fmt::format("Environment={}\n", variable);
  // The directories of tablespaces, archives and backups are not known in advance, so only /usr, /boot, /etc and the
  // home directories are protected.
  const char* system = service.keeps_children ? "full" : "strict";
  // Adopted data may be stored in one of those, as in /usr/local/pgsql, with the agent's state directory beside it.
  const auto data_in = [&](const char* top) { return service.keeps_children && node.data_dir.starts_with(top); };
  const bool at_home = service.keeps_children && node.data_in_home();
  if (at_home || data_in("/usr/"))
    own += fmt::format("ReadWritePaths=\"{}\"\n", node.data_dir.substr(0, node.data_dir.rfind('/')));
  // At a shutdown etcd goes last: the agent needs it to hand over.
  const std::string after =
      node.self.etcd && service.name != "etcd" ? " " + unit_name(node, services(node).front()) : "";
  return fmt::format(
      R"(# {0}
[Unit]
Description=pgdba cluster {1}: {2}
After=network-online.target{10}
Wants=network-online.target
StartLimitIntervalSec=0

[Service]
Type={3}
User={4}
ExecStart={5}
{6}Restart=always
RestartSec=1
TimeoutStartSec=infinity
# An OOM kill of one backend must not stop the whole service.
OOMPolicy=continue
LimitNOFILE=65536
UMask=0077
NoNewPrivileges=yes
CapabilityBoundingSet=
PrivateDevices=yes
ProtectSystem={9}
ReadWritePaths={7} {8}
ProtectHome={11}
ProtectClock=yes
ProtectControlGroups=yes
ProtectHostname=yes
ProtectKernelLogs=yes
ProtectKernelModules=yes
ProtectKernelTunables=yes
RestrictAddressFamilies=AF_INET AF_INET6 AF_UNIX AF_NETLINK
RestrictNamespaces=yes
RestrictRealtime=yes
RestrictSUIDSGID=yes
LockPersonality=yes
SystemCallArchitectures=native

[Install]
WantedBy=multi-user.target
)",
      kWritten, node.cluster, service.about, service.notifies ? "notify" : "exec", user, join(argv, " "), own,
      node.directory(), node.state(), system, after, at_home ? "read-only" : "yes");
}

Spec supervised_spec(const NodeFile& node, const Service& service) {
  Spec spec;
  spec.name = service.name;
  spec.argv = service.argv;
  spec.variables = variables_of(service);
  spec.folder = node.in_state("work/") + service.name;
  spec.log = node.in_state("log/") + service.name + ".log";
  return spec;
}

}  // namespace pgdba::deploy
