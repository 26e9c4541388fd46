#include "deploy/node_monitoring.h"

#include <fmt/format.h>

#include "base/text.h"
#include "deploy/config/monitoring.h"
#include "deploy/server/monitoring/monitor_login.h"
#include "deploy/server/monitoring/service.h"
#include "deploy/server/monitoring/state.h"
#include "deploy/server/node_common.h"
#include "deploy/wait.h"
#include "monitoring_texts.h"

namespace pgdba::deploy {

namespace {

// Prometheus gets the DNS names. This server's checks do not depend on them.
std::vector<ScrapeTarget> scrape_targets(const NodeFile& node, bool by_name = true) {
  std::vector<Server> hosts = node.servers;
  hosts.insert(hosts.end(), node.poolers.begin(), node.poolers.end());
  std::vector<ScrapeTarget> out;
  for (const Server& host : hosts) {
    const auto add = [&](const char* job, uint16_t port) {
      out.push_back({job, host.name, host_port(by_name ? host.client_host() : host.address, port)});
    };
    if (host.has_data()) add("pgdba", kRestPort);
    if (host.has_data()) add("postgres", kPostgresMetricsPort);
    if (host.role != Role::witness) add("pooler", kPoolerMetricsPort);
    if (host.etcd) add("etcd", kEtcdMetricsPort);
  }
  return out;
}

// The shipped prometheus.yml, with this cluster's targets in place of the target files.
ScrapeConfig make_scrape_config(const NodeFile& node) {
  ScrapeConfig out{{}, node.authority_certificate(), node.in_directory("alert-rules.yml"), scrape_targets(node)};
  out.yaml = fmt::format("# Prometheus configuration for the cluster {}.\n{}", node.cluster,
                         kPrometheusYaml.substr(kPrometheusYaml.find("global:")));
  const auto replace = [&](const std::string& from, const std::string& to) {
    out.yaml.replace(out.yaml.find(from), from.size(), to);
  };
  replace("[rules.yml]", fmt::format("[\"{}\"]", out.rules_file));
  for (const std::string_view job : {"pgdba", "pooler", "postgres", "etcd"}) {
    std::string text =
        job == "pooler" ? "" : fmt::format("    scheme: https\n    tls_config: {{ca_file: \"{}\"}}\n", out.ca_file);
    text += "    static_configs:\n";
    for (const ScrapeTarget& target : out.targets) {
      if (target.job != job) continue;
      text += fmt::format("      - targets: [\"{}\"]\n        labels: {{cluster: \"{}\", {}: \"{}\"}}\n",
                          target.address, node.cluster, job == "pooler" ? "pooler" : "member", target.host);
    }
    replace(fmt::format("    file_sd_configs:\n      - files: [targets/{}.yml]\n", job), text);
  }
  return out;
}

// Empty if the target is in the requested state.
std::string scrape_problem(const ScrapeTarget& target, const Result<net::Response>& response, bool enabled) {
  std::string error = response ? "" : response.error().text;
  const bool foreign = error.find("wrong version number") != std::string::npos;  // a listener without TLS
  const bool closed = lower(error).find("connection refused") != std::string::npos;
  if (!enabled) {
    if (!response) return closed || foreign ? "" : error;
    return target.job == "pooler" ? "the port is still open; check http_listen in pooler.local.ini"
                                  : "the port is still open";
  }
  if (foreign && target.job == "postgres")
    return "another program uses the port: sudo systemctl disable --now prometheus-postgres-exporter";
  if (foreign) return "another program uses the port";
  if (closed) return "connection refused; a service is stopped";
  if (!response) return error;
  if (response->status != 200) return client::message_of(*response);
  if (target.job == "postgres" && !exporter_is_connected(response->body))
    return "the exporter cannot connect to PostgreSQL";
  if (target.job == "pooler" && response->body.find("pgdba_pooler_") == std::string::npos)
    return "another program uses the port";
  return {};
}

Done wait_for_scrape_targets(Context& context, const NodeFile& node, bool enabled, BootTime deadline) {
  std::vector<ScrapeTarget> pending = scrape_targets(node, false);
  if (!enabled) std::erase_if(pending, [](const ScrapeTarget& target) { return target.job == "pgdba"; });
  Rest rest(context.loop, {}, node_target(node).tls);
  for (const Wait wait(deadline, 500ms);;) {
    std::vector<client::Call> calls;
    for (const ScrapeTarget& target : pending) calls.push_back({target.url()});
    const auto responses = rest.calls(calls, 8s);
    const auto checked = std::exchange(pending, {});
    std::string problems;
    for (size_t i = 0; i < checked.size(); ++i) {
      const std::string name = fmt::format("target {} on {} ({})", checked[i].job, checked[i].host, checked[i].address);
      const std::string problem = scrape_problem(checked[i], responses[i], enabled);
      if (problem.empty()) {
        context.progress.phase(name + (enabled ? " is up" : " is closed"));
      } else {
        pending.push_back(checked[i]);
        problems += fmt::format("\n  {}: {}", name, problem);
      }
    }
    if (pending.empty()) return Exit::done;
    if (wait.more()) continue;
    return give_up(Exit::partly,
                   fmt::format("monitoring is {}, but this could not be confirmed for all targets:{}",
                               enabled ? "enabled" : "disabled", problems),
                   fmt::format("sudo pgdba logs --name {} keeper   (on {}; then run this command again)", node.cluster,
                               pending.front().host));
  }
}

Outcome<NodeFile> find_monitored_node(const NodeOptions& options) {
  if (!clusters_here().empty()) return find_node(options);
  return give_up(Exit::refused, "this machine is not a server of a multi-server cluster",
                 "the same command on a data server; for a single-machine cluster: pgdba up --monitoring   or   docker "
                 "compose --profile monitoring up -d");
}

// Refuses to replace a password without confirmation, because another exporter may use it.
Outcome<void> prepare_monitor_role(Context& context, const NodeFile& node) {
  const auto failure = [&](const Error& error) {
    return as_failure(error, "sudo pgdba status --name " + node.cluster);
  };
  net::forget_libpq_environment();
  const auto login = net::run_blocking(context.loop, find_monitor_login(context.loop, node), context.loop.after(10s));
  if (!login) return std::unexpected(failure(login.error()));
  if (login->has_password && !login->password) {
    const std::string text =
        fmt::format("role {} has a password that no reachable server stores; it will be replaced", kMonitorUser);
    if (context.progress.dry_run()) {
      context.progress.warn(text);
    } else if (auto confirmed = context.progress.confirm(fmt::format("The {}. Continue?", text)); !confirmed) {
      return confirmed;
    }
  }
  if (context.progress.dry_run()) return {};
  return ensure_monitor_login(context.loop, node, *login).transform_error(failure);
}

}  // namespace

std::string ScrapeTarget::url() const {
  return fmt::format("{}://{}/metrics", job == "pooler" ? "http" : "https", address);
}

Outcome<ScrapeConfig> scrape_config(const NodeOptions& options) {
  const auto node = find_monitored_node(options);
  if (!node) return std::unexpected(node.error());
  if (!monitoring_enabled(*node))
    return give_up(Exit::failed, "monitoring is not enabled",
                   "sudo pgdba node monitoring enable --cluster " + node->cluster);
  return make_scrape_config(*node);
}

Done set_monitoring(Context& context, const NodeOptions& options, bool enabled, MonitoringChange& change) {
  auto node = find_monitored_node(options);
  if (!node) return std::unexpected(node.error());
  if (auto root = need_root(); !root) return std::unexpected(root.error());
  if (!node->self.has_data())
    return give_up(Exit::refused, "only a data server can change the monitoring setting",
                   "the same command on a data server");
  const auto owner = os::choose_identity(node->directory());
  if (!owner) return std::unexpected(as_failure(owner.error()));
  const os::ActAs act(*owner);
  node->servers = newest_servers(context, *node);
  node->poolers = newest_pooler_hosts(context, *node);
  if (auto ready = enabled ? prepare_monitor_role(context, *node) : Outcome<void>(); !ready)
    return std::unexpected(ready.error());
  if (context.progress.dry_run()) {
    std::string plan = enabled ? fmt::format("would set up the role {}, start the exporters and open:\n", kMonitorUser)
                               : "would stop the exporters and close:\n";
    for (const ScrapeTarget& target : scrape_targets(*node)) {
      if (target.job != "pgdba") plan += fmt::format("  {} ({} on {})\n", target.url(), target.job, target.host);
    }
    context.progress.plan(plan);
    return Exit::done;
  }
  const BootTime soon = context.loop.after(10s);
  const auto store = open_store(context.loop, *node);
  const auto published = store.and_then([&](const auto& etcd) {
    return net::run_blocking(context.loop, publish_monitoring(*etcd, *node, enabled, soon), soon);
  });
  if (!published)
    return std::unexpected(as_failure(published.error(), "sudo pgdba node list --cluster " + node->cluster));
  context.progress.phase("stored the setting; waiting for all hosts to apply it");
  change.changed = *published;
  if (enabled) change.config = make_scrape_config(*node);
  return wait_for_scrape_targets(context, *node, enabled, context.loop.after(from_seconds(options.timeout_s)));
}

}  // namespace pgdba::deploy
