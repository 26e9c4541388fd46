#include "deploy/config/node_files.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>

#include "base/text.h"
#include "deploy/common/etcd_tls.h"
#include "deploy/common/programs.h"
#include "deploy/config/member_tags.h"
#include "deploy/config/monitoring.h"
#include "deploy/config/pooler_files.h"
#include "os/files.h"

namespace pgdba::deploy {

namespace {

std::string loopback(uint16_t port) {
  return fmt::format("127.0.0.1:{}", port);
}

}  // namespace

CommonConfig common_config(const ClusterFile& cluster) {
  std::vector<std::string> hosts;
  for (const auto& member : cluster.etcd) hosts.push_back(loopback(member.client_port));
  CommonConfig config{"Written by `pgdba up`, and again at each `up`.", cluster.name, hosts};
  if (cluster.secure_etcd) config.etcd_tls = etcd_tls_files(cluster);
  return config;
}

std::string patroni_yaml(const ClusterFile& cluster, const ClusterFile::Node& node, const Secrets& secrets, bool new_cluster) {
  PatroniConfig config;
  config.name = node.name;
  config.log_dir = cluster.log_folder(node.name);
  config.rest_listen = config.rest_address = loopback(node.rest_port);
  config.postgres_listen = config.postgres_address = loopback(node.pg_port);
  config.data_dir = cluster.data_dir(node.name);
  config.bin_dir = cluster.bin_dir;
  config.socket_dir = cluster.socket_dir(node.name);
  config.pgpass = cluster.node_folder(node.name) + "/pgpass";
  config.superuser = {kSuperuser, secrets.superuser};
  config.replication = {kReplicator, secrets.replication};
  config.rewind = {kRewinder, secrets.rewind};
  config.rest = {kRestUser, secrets.rest};
  config.create_tablespace = false;  // all nodes would share its directory
  config.pg_hba = {{"local", "all", "all"}, {"host", "all", "all", "127.0.0.1/32"}, {"host", "all", "all", "::1/128"},
                   {"local", "replication", kReplicator}, {"host", "replication", kReplicator, "127.0.0.1/32"}};
  // At logout, systemd-logind removes the POSIX shared memory of every user but system users (RemoveIPC), and PostgreSQL
  // then rejects all connections. Segments in the data directory are not affected.
  constexpr uid_t kFirstLoginUid = 500;  // 1000 on most systems
  if (::geteuid() >= kFirstLoginUid) config.local_parameters.set("dynamic_shared_memory_type", "mmap");

  auto& bootstrap = config.bootstrap.emplace();
  if (cluster.profile == Profile::fast) bootstrap.ttl = 3;
  if (new_cluster) bootstrap.delay = 0;
  // Enough for all nodes to clone at once, with two connections each, and for backups.
  const int senders = 10 + 2 * std::max(0, static_cast<int>(cluster.nodes.size()) - 4);
  // The sizes are small because the nodes share one machine.
  bootstrap.parameters = {{"max_connections", 100}, {"max_wal_senders", senders}, {"max_replication_slots", senders},
                          {"max_worker_processes", 8}, {"wal_keep_size", "64MB"}, {"max_slot_wal_keep_size", "1GB"},
                          {"shared_buffers", "32MB"}, {"work_mem", "4MB"}, {"maintenance_work_mem", "32MB"},
                          {"autovacuum_max_workers", 2}, {"max_parallel_workers", 2}, {"jit", "off"},
                          {"huge_pages", "off"}, {"min_wal_size", "64MB"}, {"max_wal_size", "512MB"}};
  return generate_patroni_yaml(common_config(cluster), config);
}

std::string passfile_field(const Secret& password) {
  std::string out;
  for (char c : password.reveal()) out += (c == ':' || c == '\\' ? std::string("\\") : std::string()) + c;
  return out;
}

std::string passfile_text(const ClusterFile& cluster, const Secrets& secrets) {
  std::vector<uint16_t> ports;
  for (const auto& node : cluster.nodes) ports.push_back(node.pg_port);
  ports.push_back(cluster.pooler_port);
  const std::string password = passfile_field(secrets.superuser);
  std::string out = "# Written by `pgdba up`.\n";
  for (const char* host : {"127.0.0.1", "localhost"}) {
    for (uint16_t port : ports)
      out += fmt::format("{}:{}:*:{}:{}\n", host, port, kSuperuser, password);
  }
  return out;
}

std::string curl_config_text(const Secrets& secrets) {
  return fmt::format("user = \"{}:{}\"\n", kRestUser, secrets.rest.reveal());
}

Spec etcd_spec(const ClusterFile& cluster, const ClusterFile::Etcd& member) {
  std::vector<std::string> peers;
  for (const auto& other : cluster.etcd)
    peers.push_back(other.name + "=" + other.peer_url());
  std::string client = cluster.client_url(member), peer = member.peer_url();
  Spec spec;
  spec.name = member.name;
  spec.argv = {cluster.etcd_program, "--name=" + member.name, "--data-dir=" + cluster.etcd_data(member.name),
               "--listen-client-urls=" + client, "--advertise-client-urls=" + client, "--listen-peer-urls=" + peer,
               "--initial-advertise-peer-urls=" + peer, "--initial-cluster=" + join(peers, ","),
               "--initial-cluster-token=" + cluster.token, "--initial-cluster-state=new",
               // One leader change less after a freeze: a member that was away asks before it starts an election.
               "--pre-vote=true", "--auto-compaction-mode=periodic", "--auto-compaction-retention=5m",
               "--quota-backend-bytes=268435456", "--snapshot-count=10000", "--host-whitelist=127.0.0.1,localhost",
               "--logger=zap", "--log-level=warn", "--log-outputs=stderr"};
  if (cluster.profile == Profile::fast) {
    spec.argv.push_back("--heartbeat-interval=50");
    spec.argv.push_back("--election-timeout=500");
  }
  if (cluster.secure_etcd) {
    // A member whose own peer port is not converted yet needs the peer certificate to connect to the others.
    const auto tls = etcd_tls_files(cluster);
    for (const std::string prefix : {"--", "--peer-"}) {
      spec.argv.insert(spec.argv.end(), {prefix + "client-cert-auth=true", prefix + "trusted-ca-file=" + tls.ca,
                                         prefix + "cert-file=" + tls.certificate, prefix + "key-file=" + tls.key});
    }
  }
  for (const auto& [name, value] : etcd_variables()) spec.variables.push_back(name + "=" + value);
  spec.folder = cluster.node_folder(member.name);
  spec.log = cluster.root + "/log/" + member.name + ".log";
  return spec;
}

Spec agent_spec(const ClusterFile& cluster, const ClusterFile::Node& node) {
  Spec spec;
  spec.name = node.name;
  spec.argv = {"self", "agent", cluster.yaml(node.name)};
  if (const char* libraries = std::getenv("LD_LIBRARY_PATH"))
    spec.variables.push_back(std::string("LD_LIBRARY_PATH=") + libraries);
  spec.folder = cluster.node_folder(node.name);
  spec.log = cluster.log_folder(node.name) + "/output.log";
  return spec;
}

Result<void> write_patroni_files(const ClusterFile& cluster) {
  auto secrets = ensure_secrets(cluster);
  if (!secrets) return std::unexpected(secrets.error());
  const bool new_cluster = std::ranges::none_of(cluster.nodes, [&](const auto& node) {
    std::error_code problem;
    return !std::filesystem::is_empty(cluster.data_dir(node.name), problem) && !problem;
  });
  for (const auto& node : cluster.nodes) {
    const std::string text = keep_member_tags(cluster.yaml(node.name), patroni_yaml(cluster, node, *secrets, new_cluster));
    if (auto done = os::write_atomic(cluster.yaml(node.name), text); !done) return done;
  }
  return {};
}

Result<void> write_node_files(const ClusterFile& cluster) {
  std::vector<std::string> folders = {cluster.root, cluster.root + "/log", cluster.supervised(), cluster.socket_root};
  for (const auto& member : cluster.etcd) folders.push_back(cluster.node_folder(member.name));
  for (const auto& node : cluster.nodes) {
    for (std::string folder :
         {cluster.node_folder(node.name), cluster.log_folder(node.name), cluster.socket_dir(node.name)}) {
      folders.push_back(std::move(folder));
    }
  }
  for (const std::string& folder : folders) {
    if (auto done = os::make_private_folder(folder); !done) return done;
  }
  auto secrets = ensure_secrets(cluster);
  if (!secrets) return std::unexpected(secrets.error());
  if (auto done = os::write_atomic(cluster.passfile(), passfile_text(cluster, *secrets)); !done) return done;
  if (auto done = os::write_atomic(cluster.root + "/curlrc", curl_config_text(*secrets)); !done) return done;
  if (auto done = write_patroni_files(cluster); !done) return done;
  if (auto done = write_monitoring_files(cluster); !done) return done;
  return write_pooler_files(cluster, *secrets);
}

Result<void> write_specs(const ClusterFile& cluster, const std::vector<std::string>& names) {
  Supervised supervised(cluster.supervised());
  auto wanted = [&](const std::string& name) { return std::ranges::find(names, name) != names.end(); };
  for (const auto& member : cluster.etcd) {
    if (!wanted(member.name)) continue;
    if (auto done = supervised.write_spec(etcd_spec(cluster, member)); !done) return done;
  }
  for (const auto& node : cluster.nodes) {
    if (!wanted(node.name)) continue;
    if (auto done = supervised.write_spec(agent_spec(cluster, node)); !done) return done;
  }
  if (wanted(kPooler)) return supervised.write_spec(pooler_spec(cluster));
  return {};
}

}  // namespace pgdba::deploy
