#include "deploy/process/up_monitoring.h"

#include <fmt/format.h>

#include <csignal>

#include "backup/runner.h"
#include "deploy/common/local_deployment.h"
#include "deploy/common/secrets.h"
#include "deploy/config/monitoring.h"
#include "deploy/wait.h"
#include "net/password.h"
#include "os/ports.h"
#include "os/process.h"

namespace pgdba::deploy {

namespace {

constexpr Duration kPrometheusStarts = 20s;

// With the rights to read statistics, and no others. The server never sees its password.
Result<std::string> role_sql(const ClusterFile& cluster) {
  auto secret = ensure_monitor_secret(cluster);
  if (!secret) return std::unexpected(secret.error());
  auto verifier = net::scram_verifier(*secret, kMonitorUser);
  if (!verifier) return verifier;
  return fmt::format(
      "SET log_min_duration_statement = -1; SET log_min_error_statement = panic;"
      "DO $$BEGIN IF NOT EXISTS (SELECT FROM pg_catalog.pg_roles WHERE rolname = '{0}') THEN CREATE ROLE {0} LOGIN IN "
      "ROLE pg_monitor; END IF; END$$;"
      "ALTER ROLE {0} PASSWORD '{1}'",
      kMonitorUser, *verifier);
}

}  // namespace

Outcome<void> plan_monitoring(const Context& context, ClusterFile& cluster) {
  if (cluster.monitoring) return {};
  if (auto chosen = choose_monitoring(cluster, registered_ports(context.registry), os::port_is_free); !chosen)
    return std::unexpected(as_failure(chosen.error()));
  return {};
}

void tell_pooler(const Machine& machine) {
  if (auto pooler = machine.report(kPooler).id) os::send_signal(*pooler, SIGHUP);
}

Outcome<void> start_monitoring(Context& context, const Machine& machine, const Target& target, const Sight& status) {
  const ClusterFile& cluster = machine.cluster();
  const auto* leader = status.leader && status.leader_answers ? cluster.find_node(*status.leader) : nullptr;
  if (leader == nullptr)
    return give_up(Exit::partly, "could not start monitoring: the cluster has no leader",
                   "pgdba up --monitoring" + target.flag());
  net::forget_libpq_environment();  // the caller's PGPASSWORD would override the password file
  backup::Runner runner(context.loop, os::current_identity());
  const auto role = role_sql(cluster).and_then([&](const std::string& sql) -> Result<void> {
    if (status.standby_cluster()) return {};  // its roles are replicated
    return runner.ask(superuser_at(cluster, leader->pg_port), sql, 10s).transform([](const net::Rows&) {});
  });
  const auto made = role.and_then([&] { return write_monitoring_specs(cluster); });
  if (!made) return std::unexpected(as_failure(made.error()));
  const uint16_t port = cluster.monitoring->prometheus_port;
  for (const Wait wait(context.loop.after(kPrometheusStarts), 20ms); os::port_is_free(port);) {
    if (wait.more()) continue;
    return give_up(Exit::partly, "the cluster is up, but Prometheus did not start",
                   fmt::format("pgdba logs{} {}", target.flag(), kPrometheus));
  }
  context.progress.phase(fmt::format("Prometheus is listening on http://127.0.0.1:{}", port));
  return {};
}

}  // namespace pgdba::deploy
