#include "pooler/console/metrics.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>

#include "base/json_writer.h"
#include "base/version.h"
#include "pooler/console/show.h"
#include "wire/metrics_writer.h"

namespace pgdba::pooler {

namespace {

template <class T>
struct Figure {
  std::string_view name, help;
  T value;
};

void pools(wire::MetricsWriter& out, const Snapshot& snapshot) {
  using P = PoolFigures;
  static const Figure<std::function<double(const P&)>> figures[] = {
      {"client_active_connections", "Clients that are idle or have a server connection assigned", [](const P& p) { return p.cl_active; }},
      {"client_waiting_connections", "Clients waiting for a server", [](const P& p) { return p.cl_waiting; }},
      {"client_active_cancel_connections", "Cancel requests being forwarded to a server", [](const P&) { return 0; }},
      {"client_waiting_cancel_connections", "Cancel requests waiting to be forwarded", [](const P&) { return 0; }},
      {"server_active_connections", "Servers assigned to a client", [](const P& p) { return p.sv_active; }},
      {"server_active_cancel_connections", "Connections that carry a cancel request",
       [](const P& p) { return p.sv_active_cancel; }},
      {"server_being_canceled_connections", "Servers waiting for a cancel request to complete",
       [](const P& p) { return p.sv_being_canceled; }},
      {"server_idle_connections", "Servers available for immediate use", [](const P& p) { return p.sv_idle; }},
      {"server_used_connections", "Idle servers that are checked before they are assigned",
       [](const P& p) { return p.sv_used; }},
      {"server_testing_connections", "Servers running a reset or check query", [](const P& p) { return p.sv_tested; }},
      {"server_login_connections", "Servers that are logging in", [](const P& p) { return p.sv_login; }},
      {"client_maxwait_seconds", "Wait time of the oldest waiting client",
       [](const P& p) { return static_cast<double>(p.maxwait_us) / 1e6; }},
  };
  for (const auto& figure : figures) {
    out.family("pgbouncer_pools_" + std::string(figure.name), figure.help);
    for (const PoolFigures& pool : snapshot.pools)
      out.value({{"database", pool.database}, {"user", pool.user}}, figure.value(pool));
  }
}

void databases(wire::MetricsWriter& out, const Snapshot& snapshot) {
  using D = DatabaseFigures;
  static const Figure<std::function<int(const D&)>> figures[] = {
      {"pool_size", "Maximum server connections per pool", [](const D& d) { return d.pool_size; }},
      {"reserve_pool", "Additional server connections allowed when clients wait too long", [](const D& d) { return d.reserve_pool_size; }},
      {"max_connections", "Maximum server connections for the database, 0 if unlimited",
       [](const D& d) { return d.max_connections; }},
      {"current_connections", "Current server connections for the database", nullptr},
      {"paused", "1 if the database is paused", [](const D& d) { return int{d.paused}; }},
      {"disabled", "1 if the database rejects new clients", [](const D& d) { return int{d.disabled}; }},
  };
  std::map<std::string_view, int> servers;
  for (const PoolFigures& pool : snapshot.pools) servers[pool.database] += pool.servers;
  const auto mode = [](const D& d) {
    return std::string(!d.mode                                  ? ""
                       : *d.mode == pool::PoolMode::session     ? "session"
                       : *d.mode == pool::PoolMode::transaction ? "transaction"
                                                                : "statement");
  };
  for (const auto& figure : figures) {
    out.family("pgbouncer_databases_" + std::string(figure.name), figure.help);
    for (const auto& [name, database] : snapshot.databases) {
      const wire::MetricsWriter::Labels labels{
          {"name", name},
          {"host", database.host},
          {"port", std::to_string(database.port)},
          {"database", database.server_name},
          {"force_user", database.forced_user.value_or("")},
          {"pool_mode", mode(database)}};
      out.value(labels, figure.value ? figure.value(database) : servers[name]);
    }
  }
}

void stats(wire::MetricsWriter& out, const Snapshot& snapshot) {
  struct Counter {
    std::string_view name, help;
    uint64_t pool::Stats::*value;
    bool seconds;
  };
  static constexpr Counter counters[] = {
      {"queries_pooled_total", "Queries", &pool::Stats::queries, false},
      {"queries_duration_seconds_total", "Time spent in queries", &pool::Stats::query_us, true},
      {"received_bytes_total", "Bytes received from clients", &pool::Stats::received, false},
      {"sent_bytes_total", "Bytes sent to clients", &pool::Stats::sent, false},
      {"client_wait_seconds_total", "Time that clients have waited for a server", &pool::Stats::wait_us, true},
      {"sql_transactions_pooled_total", "Transactions", &pool::Stats::transactions, false},
      {"server_in_transaction_seconds_total", "Time spent in transactions", &pool::Stats::transaction_us, true},
      {"client_parses_total", "Statements that clients have prepared", &pool::Stats::client_parses, false},
      {"server_parses_total", "Statements prepared on servers", &pool::Stats::server_parses, false},
      {"binds_total", "Executions of prepared statements", &pool::Stats::binds, false},
      {"server_assignments_total", "Times that a server was assigned", &pool::Stats::assignments, false},
      {"client_logins_total", "Clients that have logged in", &pool::Stats::logins, false},
  };
  std::map<std::string, pool::Stats> sums;
  for (const PoolFigures& pool : snapshot.pools) add(sums[pool.database], pool.total);
  for (const Counter& counter : counters) {
    out.family("pgbouncer_stats_" + std::string(counter.name), counter.help, "counter");
    for (const auto& [database, sum] : sums) {
      const uint64_t value = sum.*counter.value;
      if (counter.seconds)
        out.value({{"database", database}}, static_cast<double>(value) / 1e6);
      else
        out.value({{"database", database}}, value);
    }
  }
}

void lists(wire::MetricsWriter& out, const Snapshot& snapshot) {
  const auto gauge = [&](std::string_view name, std::string_view help, int64_t value) {
    out.family("pgbouncer_" + std::string(name), help);
    out.value({}, value);
  };
  gauge("databases", "Databases", static_cast<int64_t>(snapshot.databases.size()));
  gauge("users", "Users", static_cast<int64_t>(snapshot.users.size()));
  gauge("pools", "Pools", static_cast<int64_t>(snapshot.pools.size()));
  gauge("free_clients", "Unused client slots; always 0 here", 0);
  gauge("used_clients", "Clients", snapshot.used_clients);
  gauge("login_clients", "Clients that are logging in", snapshot.login_clients);
  gauge("free_servers", "Unused server slots; always 0 here", 0);
  gauge("used_servers", "Servers", snapshot.used_servers);
  gauge("cached_dns_names", "Cached host names", static_cast<int64_t>(snapshot.names.size()));
  gauge("cached_dns_zones", "Cached DNS zones; always 0 here", 0);
  gauge("in_flight_dns_queries", "DNS lookups in progress", std::ranges::count_if(snapshot.names, &net::Resolver::Row::asking));
  gauge("config_max_client_connections", "max_client_conn", snapshot.settings.max_client_conn);
  gauge("config_max_user_connections", "max_user_connections", snapshot.settings.max_user_connections);
}

void read_counters(wire::MetricsWriter& out, const Snapshot& snapshot) {
  std::map<std::string, pool::ReadCounters> sums;
  for (const PoolFigures& pool : snapshot.pools) add(sums[pool.database], pool.reads);
  out.family(wire::own_metric("pgdba_pooler_reads_total"));
  for (const auto& [database, sum] : sums) {
    for (const auto& [member, count] : sum.by_member) out.value({{"database", database}, {"member", member}}, count);
  }
  out.family(wire::own_metric("pgdba_pooler_read_waits_total"));
  for (const auto& [database, sum] : sums) out.value({{"database", database}}, sum.waits);
  out.family(wire::own_metric("pgdba_pooler_read_wait_seconds_total"));
  for (const auto& [database, sum] : sums) out.value({{"database", database}}, static_cast<double>(sum.wait_us) / 1e6);
  out.family(wire::own_metric("pgdba_pooler_reads_not_routed_total"));
  for (const auto& [database, sum] : sums) {
    for (size_t i = 0; i < sum.not_routed.size(); ++i) {
      if (sum.not_routed[i] != 0) out.value({{"database", database}, {"reason", std::string(pool::kNotRoutedNames[i])}}, sum.not_routed[i]);
    }
  }
}

void own(wire::MetricsWriter& out, const Snapshot& snapshot) {
  using wire::own_metric;
  out.family(own_metric("pgdba_pooler_version_info"));
  out.value({{"version", std::string(kVersion)}}, 1);
  out.family(own_metric("pgdba_pooler_paused"));
  out.value({}, int{snapshot.paused});
  out.family(own_metric("pgdba_pooler_recoveries_total"));
  for (const auto& [name, database] : snapshot.recovery) {
    if (name.starts_with('*')) continue;
    for (const auto& [outcome, counter] : kRecoveryOutcomes)
      out.value({{"database", name}, {"outcome", outcome}}, database.counters.*counter);
  }
  read_counters(out, snapshot);
  const ClusterFigures& cluster = snapshot.cluster;
  if (!cluster.configured) return;
  out.family(own_metric("pgdba_pooler_cluster_open"));
  out.value({}, int{cluster.open});
  out.family(own_metric("pgdba_pooler_cluster_term"));
  out.value({}, cluster.news.term);
  out.family(own_metric("pgdba_pooler_cluster_held_clients"));
  out.value({}, cluster.held);
  out.family(own_metric("pgdba_pooler_cluster_in_flight"));
  out.value({}, cluster.in_flight);
  out.family(own_metric("pgdba_pooler_cluster_last_hold_seconds"));
  out.value({}, static_cast<double>(cluster.held_us) / 1e6);
  out.family(own_metric("pgdba_pooler_cluster_hold_seconds_total"));
  out.value({}, static_cast<double>(cluster.closed_us) / 1e6);
  if (cluster.view_age_us >= 0) {
    out.family(own_metric("pgdba_pooler_cluster_view_age_seconds"));
    out.value({}, static_cast<double>(cluster.view_age_us) / 1e6);
  }
  out.family(own_metric("pgdba_pooler_cluster_member_leader"));
  for (const ClusterMember& member : cluster.news.members) out.value({{"member", member.name}}, int{member.leader});
  out.family(own_metric("pgdba_pooler_cluster_member_lag_bytes"));
  for (const ClusterMember& member : cluster.news.members) {
    if (member.lag_bytes >= 0) out.value({{"member", member.name}}, member.lag_bytes);
  }
}

}  // namespace

std::string metrics_text(const Snapshot& snapshot) {
  wire::MetricsWriter out;
  out.family("pgbouncer_up", "1 if the pooler is responding");
  out.value({}, 1);
  out.family("pgbouncer_version_info", "PgBouncer version that the admin console emulates");
  out.value({{"version", "PgBouncer " + std::string(kBouncerVersion)}}, 1);
  lists(out, snapshot);
  databases(out, snapshot);
  stats(out, snapshot);
  pools(out, snapshot);
  own(out, snapshot);
  return out.take();
}

Health health_of(const Snapshot& snapshot) {
  Health health;
  const ClusterFigures& cluster = snapshot.cluster;
  const bool held = cluster.primary_wanted && !cluster.open;
  health.serves = !held && !snapshot.shutting_down;
  JsonWriter json(JsonStyle::spaced);
  json.begin_object();
  json.text("status", snapshot.shutting_down ? "shutting down" : held ? "held" : "ok");
  json.boolean("paused", snapshot.paused);
  if (cluster.configured) {
    json.text("leader", cluster.news.leader);
    json.unsigned_integer("term", cluster.news.term);
    json.integer("held_clients", cluster.held);
    if (!cluster.why.empty()) json.text("waits_for", cluster.why);
    if (!cluster.news.trouble.empty()) json.text("trouble", cluster.news.trouble);
  }
  json.end_object();
  health.json = json.take() + "\n";
  return health;
}

}  // namespace pgdba::pooler
