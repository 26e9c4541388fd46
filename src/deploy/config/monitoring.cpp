#include "deploy/config/monitoring.h"

#include <fmt/format.h>

#include "deploy/common/etcd_tls.h"
#include "deploy/common/programs.h"
#include "deploy/common/secrets.h"
#include "deploy/supervisor/supervised.h"
#include "monitoring_texts.h"
#include "os/files.h"
#include "os/packages.h"

namespace pgdba::deploy {

namespace {

constexpr uint32_t kFirstEphemeral = 32768;  // start of the kernel's ephemeral port range

std::string prometheus_directory(const ClusterFile& cluster) {
  return cluster.node_folder(kPrometheus);
}

std::string target_line(uint16_t port, const ClusterFile& cluster, const std::string& name,
                        std::string_view label = "member") {
  return fmt::format("- targets: [\"127.0.0.1:{}\"]\n  labels: {{cluster: \"{}\", {}: \"{}\"}}\n", port, cluster.name,
                     label, name);
}

std::string prometheus_yaml(const ClusterFile& cluster) {
  std::string out(kPrometheusYaml);
  if (!cluster.secure_etcd) return out;
  constexpr std::string_view kJob = "  - job_name: etcd\n";
  const auto tls = etcd_tls_files(cluster);
  return out.insert(
      out.find(kJob) + kJob.size(),
      fmt::format("    scheme: https\n    tls_config: {{ca_file: '{}', cert_file: '{}', key_file: '{}'}}\n", tls.ca,
                  tls.certificate, tls.key));
}

Spec prometheus_spec(const ClusterFile& cluster) {
  const std::string directory = prometheus_directory(cluster);
  Spec spec;
  spec.name = kPrometheus;
  spec.argv = {cluster.monitoring->prometheus,
               "--config.file=" + directory + "/prometheus.yml",
               "--storage.tsdb.path=" + directory + "/data",
               "--storage.tsdb.retention.time=15d",
               "--storage.tsdb.retention.size=1GB",
               fmt::format("--web.listen-address=127.0.0.1:{}", cluster.monitoring->prometheus_port),
               "--log.level=warn"};
  spec.folder = directory;
  spec.log = cluster.root + "/log/" + spec.name + ".log";
  return spec;
}

Spec exporter_spec(const ClusterFile& cluster, const ClusterFile::Node& node, uint16_t port) {
  Spec spec;
  spec.name = exporter_name(node);
  spec.argv = {cluster.monitoring->exporter, fmt::format("--web.listen-address=127.0.0.1:{}", port),
               "--extend.query-path=" + prometheus_directory(cluster) + "/queries.yml", "--log.level=warn"};
  spec.variables = {fmt::format("DATA_SOURCE_URI=127.0.0.1:{}/postgres?sslmode=disable", node.pg_port),
                    fmt::format("DATA_SOURCE_USER={}", kMonitorUser),
                    "DATA_SOURCE_PASS_FILE=" + cluster.secrets() + "/monitor"};
  spec.folder = cluster.node_folder(spec.name);
  spec.log = cluster.root + "/log/" + spec.name + ".log";
  return spec;
}

}  // namespace

std::string exporter_name(const ClusterFile::Node& node) {
  return "exporter-" + node.name;
}

std::vector<std::string> monitors(const ClusterFile& cluster) {
  std::vector<std::string> out;
  if (!cluster.monitoring) return out;
  out.emplace_back(kPrometheus);
  for (const auto& node : cluster.nodes) out.push_back(exporter_name(node));
  return out;
}

Result<void> choose_monitoring(ClusterFile& cluster, const std::set<uint16_t>& avoid,
                               const std::function<bool(uint16_t)>& is_free) {
  ClusterFile::Monitoring out;
  const auto missing = [](std::string_view name, os::Package package) {
    return fail(Errc::not_found, fmt::format("no {} found in PATH. Install it: {}", name, os::install_hint(package)));
  };
  out.prometheus = find_program("prometheus").value_or("");
  if (out.prometheus.empty()) return missing("prometheus", os::Package::prometheus);
  out.exporter = find_postgres_exporter().value_or("");
  if (out.exporter.empty()) return missing("prometheus-postgres-exporter", os::Package::postgres_exporter);
  std::set<uint16_t> taken = avoid;
  for (const uint16_t port : cluster.ports()) taken.insert(port);
  // The customary port, moved as the cluster's others are, or the next one that is free.
  const auto take = [&](uint32_t port) -> uint16_t {
    port += static_cast<uint32_t>(cluster.port_offset);
    while (port < kFirstEphemeral &&
           (taken.contains(static_cast<uint16_t>(port)) || !is_free(static_cast<uint16_t>(port))))
      ++port;
    if (port >= kFirstEphemeral) return 0;
    taken.insert(static_cast<uint16_t>(port));
    return static_cast<uint16_t>(port);
  };
  out.prometheus_port = take(9090);
  out.pooler_port = take(9127);
  for (size_t i = 0; i < cluster.nodes.size(); ++i) out.exporter_ports.push_back(take(9187));
  if (out.prometheus_port == 0 || out.pooler_port == 0 || out.exporter_ports.back() == 0) {
    return fail(Errc::invalid, fmt::format("no free port for Prometheus and its exporters below {}", kFirstEphemeral));
  }
  cluster.monitoring = std::move(out);
  return {};
}

std::string targets_text(const ClusterFile& cluster, std::string_view job) {
  std::string out;
  for (size_t i = 0; i < cluster.nodes.size(); ++i) {
    const auto& node = cluster.nodes[i];
    if (job == "pgdba") out += target_line(node.rest_port, cluster, node.name);
    if (job == "postgres") out += target_line(cluster.monitoring->exporter_ports.at(i), cluster, node.name);
  }
  // The pooler's own metrics have a label `member`.
  if (job == "pooler") out += target_line(cluster.monitoring->pooler_port, cluster, kPooler, "pooler");
  if (job == "etcd") {
    for (const auto& member : cluster.etcd) out += target_line(member.client_port, cluster, member.name);
  }
  return out;
}

Result<void> write_monitoring_files(const ClusterFile& cluster) {
  if (!cluster.monitoring) return {};
  const std::string directory = prometheus_directory(cluster);
  for (const std::string& name : monitors(cluster)) {
    if (auto done = os::make_private_folder(cluster.node_folder(name)); !done) return done;
  }
  for (const char* below : {"/targets", "/data"}) {
    if (auto done = os::make_private_folder(directory + below); !done) return done;
  }
  if (auto done = os::write_atomic(directory + "/prometheus.yml", prometheus_yaml(cluster)); !done) return done;
  for (const auto& [name, text] : {std::pair{"rules.yml", kRulesYaml}, {"queries.yml", kQueriesYaml}}) {
    if (auto done = os::write_atomic(directory + "/" + name, std::string(text)); !done) return done;
  }
  for (const char* job : {"pgdba", "pooler", "postgres", "etcd"}) {
    if (auto done = os::write_atomic(fmt::format("{}/targets/{}.yml", directory, job), targets_text(cluster, job));
        !done)
      return done;
  }
  return {};
}

Result<void> write_monitoring_specs(const ClusterFile& cluster) {
  if (!cluster.monitoring) return {};
  const Supervised supervised(cluster.supervised());
  for (size_t i = 0; i < cluster.nodes.size(); ++i) {
    const Spec spec = exporter_spec(cluster, cluster.nodes[i], cluster.monitoring->exporter_ports.at(i));
    if (auto done = supervised.write_spec(spec); !done) return done;
  }
  return supervised.write_spec(prometheus_spec(cluster));
}

}  // namespace pgdba::deploy
