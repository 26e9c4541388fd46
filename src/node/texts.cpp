#include "node/texts.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "local/node_files.h"
#include "wire/json_value.h"

namespace pgdba::node {

namespace {

using wire::JsonValue;

constexpr std::string_view kWritten = "Written by `pgdba node`, and again when servers join or leave.";

// How a member logs in to another one. Whoever has a certificate of the cluster's own authority belongs to it, so the
// name in it needs no check, which older versions of libpq cannot do for addresses.
JsonValue login(const NodeFile& node, const char* user, const Secret& password) {
  JsonValue out;
  return out.set("username", user)
      .set("password", password.reveal())
      .set("sslmode", "verify-ca")
      .set("sslrootcert", node.authority_certificate());
}

JsonValue rest_login(const local::Secrets& secrets) {
  JsonValue out;
  return out.set("username", local::kRestUser).set("password", secrets.rest.reveal());
}

// Written to etcd once, by the server that makes the database. One that was there before keeps what it had more of.
JsonValue dynamic_configuration(const NodeFile& node) {
  const auto had = [&node](const char* name) {
    const auto found = node.adopted.find(name);
    return found == node.adopted.end() ? 0 : static_cast<int>(parse_int(found->second).value_or(0));
  };
  const auto level = node.adopted.find("wal_level");
  JsonValue parameters, postgresql, dcs;
  for (const char* name : {"max_worker_processes", "max_prepared_transactions", "max_locks_per_transaction"}) {
    if (had(name) > 0) parameters.set(name, had(name));
  }
  parameters.set("max_connections", std::max(200, had("max_connections")))
      .set("max_wal_senders", std::max(16, had("max_wal_senders")))
      .set("max_replication_slots", 16)
      .set("wal_level", level != node.adopted.end() && level->second == "logical" ? "logical" : "replica")
      .set("wal_log_hints", "on")
      .set("max_slot_wal_keep_size", "10GB")
      .set("password_encryption", "scram-sha-256")
      .set("log_timezone", "UTC")
      .set("log_line_prefix", "%m [%p] %q%u@%d ")
      .set("log_checkpoints", "on");
  postgresql.set("use_pg_rewind", true).set("use_slots", true).set("parameters", std::move(parameters));
  dcs.set("ttl", 10)
      .set("loop_wait", 3)
      .set("retry_timeout", 3)
      .set("maximum_lag_on_failover", 1048576)
      .set("synchronous_mode", "quorum")
      .set("synchronous_node_count", 1)
      .set("postgresql", std::move(postgresql));
  return dcs;
}

JsonValue initdb_options() {
  JsonValue out, encoding, locale, host, local;
  out.add(encoding.set("encoding", "UTF8")).add(locale.set("locale", kLocale));
  out.add(host.set("auth-host", "scram-sha-256")).add(local.set("auth-local", "scram-sha-256"));
  return out.add("data-checksums");
}

JsonValue local_parameters(const NodeFile& node) {
  JsonValue out;
  return out.set("unix_socket_directories", node.in_state("run"))
      .set("unix_socket_permissions", "0700")
      .set("ssl", "on")
      .set("ssl_min_protocol_version", "TLSv1.2")
      .set("ssl_cert_file", node.certificate())
      .set("ssl_key_file", node.key())
      .set("ssl_ca_file", node.authority_certificate());
}

std::string listen(const NodeFile& node, uint16_t port) {
  return fmt::format("{},127.0.0.1:{}", node.self.address, port);
}

}  // namespace

std::string agent_text(const NodeFile& node, const local::Secrets& secrets, bool first) {
  JsonValue hosts = JsonValue::list(), access = JsonValue::list(), checkpoint, basebackup;
  for (const std::string& url : node.etcd_urls()) hosts.add(url.substr(url.find("://") + 3));
  // Nothing leaves the machine without TLS.
  for (const char* line : {"local all all scram-sha-256", "hostssl all all all scram-sha-256",
                           "hostssl replication replicator all scram-sha-256"})
    access.add(line);
  basebackup.add(checkpoint.set("checkpoint", "fast"));

  JsonValue log, restapi, etcd3, bootstrap, postgresql, authentication, ctl, watchdog, yaml;
  log.set("level", "INFO");
  restapi.set("listen", fmt::format("0.0.0.0:{}", kRestPort))
      .set("connect_address", host_port(node.self.address, kRestPort))
      .set("certfile", node.certificate())
      .set("keyfile", node.key())
      .set("cafile", node.authority_certificate())
      .set("authentication", rest_login(secrets));
  etcd3.set("hosts", std::move(hosts))
      .set("protocol", "https")
      .set("cacert", node.authority_certificate())
      .set("cert", node.certificate())
      .set("key", node.key());
  bootstrap.set("dcs", dynamic_configuration(node)).set("initdb", initdb_options());
  if (first) bootstrap.set("delay", 0);
  authentication.set("superuser", login(node, local::kSuperuser, secrets.superuser))
      .set("replication", login(node, local::kReplicator, secrets.replication))
      .set("rewind", login(node, local::kRewinder, secrets.rewind));
  postgresql.set("listen", listen(node, kPostgresPort))
      .set("connect_address", host_port(node.self.address, kPostgresPort))
      .set("data_dir", node.data())
      .set("bin_dir", node.bin_dir)
      .set("pgpass", node.in_state("pgpass.agent"))
      .set("use_unix_socket", true)
      .set("authentication", std::move(authentication))
      .set("parameters", local_parameters(node))
      .set("pg_hba", std::move(access))
      .set("basebackup", std::move(basebackup))
      .set("remove_data_directory_on_rewind_failure", true)
      .set("remove_data_directory_on_diverged_timelines", true);
  ctl.set("authentication", rest_login(secrets)).set("cacert", node.authority_certificate());
  watchdog.set("mode", "off");
  yaml.set("scope", node.cluster).set("namespace", "/service").set("name", node.self.name);
  yaml.set("log", std::move(log)).set("restapi", std::move(restapi)).set("etcd3", std::move(etcd3));
  // A server that joins never makes a database of its own.
  if (first) yaml.set("bootstrap", std::move(bootstrap));
  yaml.set("postgresql", std::move(postgresql)).set("ctl", std::move(ctl)).set("watchdog", std::move(watchdog));
  return fmt::format("# {} Patroni reads this file as well.\n{}", kWritten, wire::format_yaml_value(yaml));
}

std::string pooler_text(const NodeFile& node) {
  std::vector<std::string> etcd;
  for (const std::string& url : node.etcd_urls()) etcd.push_back(url.substr(url.find("://") + 3));
  return fmt::format(
      R"(; {0} Put your changes in {1}/pooler.local.ini.
[databases]
; Routes every database to the current primary. Transactions wait while there is no primary.
* = role=primary
; NAME_ro routes to database NAME on a replica within max_lag, or on the primary if there is no such replica.
*_ro = role=replica max_lag=16MB

[pgbouncer]
listen_addr = *
listen_port = {2}
unix_socket_dir =
pool_mode = transaction
default_pool_size = 20
max_client_conn = 1000
max_prepared_statements = 200
query_wait_timeout = 120
ignore_startup_parameters = extra_float_digits

; TLS is offered to clients; `require` instead of `prefer` rejects clients without TLS.
client_tls_sslmode = prefer
client_tls_cert_file = {1}/server.crt
client_tls_key_file = {1}/server.key
server_tls_sslmode = verify-ca
server_tls_ca_file = {1}/ca.crt

auth_type = scram-sha-256
auth_file = {1}/userlist.txt
auth_seed_file = {3}/salt.seed
auth_user = {4}
auth_dbname = postgres
auth_query = SELECT uname, phash FROM pgdba.user_lookup($1)
admin_users = {5}

; Leader discovery through etcd. A planned switchover waits for this pooler's transactions.
cluster_dcs = etcds://{6}
cluster_scope = {7}
cluster_dcs_ca_file = {1}/ca.crt
cluster_dcs_cert_file = {1}/server.crt
cluster_dcs_key_file = {1}/server.key

%include {1}/pooler.local.ini
)",
      kWritten, node.folder(), kPoolerPort, node.state(), local::kPoolerUser, local::kSuperuser, join(etcd, ","),
      node.cluster);
}

std::string passfile_text(const local::Secrets& secrets) {
  std::string out = fmt::format("# {}\n", kWritten);
  for (uint16_t port : {kPoolerPort, kPostgresPort})
    out += fmt::format("*:{}:*:{}:{}\n", port, local::kSuperuser, local::passfile_field(secrets.superuser));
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
  // etcd says that it is ready only with a majority, for which the boot of a server must not wait.
  if (node.self.etcd) out.push_back({"etcd", "etcd", {node.etcd_program, "--config-file=" + node.etcd_yaml()}, false});
  out.push_back({"agent", "PostgreSQL and its HA agent", {"self", "agent", node.yaml()}, true, true});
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
  // The agent's SIGTERM hands over and stops PostgreSQL, which may have much to write. SIGUSR2 and SIGKILL take the
  // agent alone: what it has started goes on, and the next agent adopts it.
  std::string own = service.keeps_children
                        ? "KillMode=process\nRestartKillSignal=SIGUSR2\nTimeoutStopSec=10min\nOOMScoreAdjust=-900\n"
                        : fmt::format("TimeoutStopSec={}\nOOMScoreAdjust=-500\n", stop_s);
  // systemd deletes a private /tmp when the main process ends, also under a PostgreSQL that goes on.
  if (!service.keeps_children) own += "PrivateTmp=yes\n";
  // On SIGTERM the pooler would wait for idle clients, which an application's own pool never closes; on SIGINT only for
  // transactions.
  if (service.name == "pooler") own += "KillSignal=SIGINT\n";
  // PostgreSQL has tablespaces, archives and backups in folders that are named later: only /usr, /boot, /etc and homes
  // are closed.
  const char* system = service.keeps_children ? "full" : "strict";
  // Adopted data may lie just there, as in /usr/local/pgsql, and the agent has a folder beside it.
  const auto data_in = [&](const char* top) { return service.keeps_children && node.data_dir.starts_with(top); };
  const bool at_home = data_in("/home/");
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
      node.folder(), node.state(), system, after, at_home ? "read-only" : "yes");
}

local::Spec supervised_spec(const NodeFile& node, const Service& service) {
  local::Spec spec;
  spec.name = service.name;
  spec.argv = service.argv;
  spec.folder = node.in_state("work/") + service.name;
  spec.log = node.in_state("log/") + service.name + ".log";
  return spec;
}

}  // namespace pgdba::node
