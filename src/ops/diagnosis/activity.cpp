#include "ops/diagnosis/activity.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/text.h"
#include "doctor/redact.h"
#include "ops/diagnosis/internal_queries.h"
#include "ops/diagnosis/pooled_clients.h"

namespace pgdba::ops {

namespace {

constexpr Duration kTableScanInterval = 30s;  // the scan connects to every database

// pg_blocking_pids() takes the lock manager's locks, so it is called only for sessions that wait. pgdba's own
// queries appear only if they are slow or block a session.
constexpr const char* kSessionsQuery = R"(SET search_path = pg_catalog;
WITH a AS MATERIALIZED (
  SELECT *, CASE WHEN wait_event_type = 'Lock' THEN ARRAY(SELECT DISTINCT unnest(pg_blocking_pids(pid)) ORDER BY 1) END AS blockers
  FROM pg_stat_activity WHERE pid <> pg_backend_pid())
SELECT pid, usename, datname, application_name, backend_type, state, query, host(client_addr) AS host, client_port,
  wait_event_type || ':' || wait_event AS wait_event, array_to_string(blockers, ',') AS blockers,
  extract(epoch FROM clock_timestamp() - state_change) AS seconds,
  extract(epoch FROM clock_timestamp() - xact_start) AS transaction_seconds
FROM a WHERE cardinality(blockers) > 0 OR pid IN (SELECT unnest(blockers) FROM a)
  OR (state <> 'idle' AND backend_type IN ('client backend', 'autovacuum worker')
    AND ((application_name NOT LIKE 'pgdba%' AND NOT (state = 'active' AND {})) OR xact_start < now() - interval '1 s')))";

constexpr const char* kStatisticsQuery = R"(
SELECT (SELECT extnamespace::regnamespace FROM pg_extension WHERE extname = 'pg_stat_statements') AS schema,
  EXISTS (SELECT FROM pg_settings WHERE name = 'pg_stat_statements.max') AS loaded,
  pg_has_role('pg_read_all_stats', 'usage') AS privileged, pg_is_in_recovery() AS standby)";

constexpr const char* kStatementsQuery = R"(SET search_path = pg_catalog;
SELECT rolname, datname, left(query, 4096) AS query, calls, rows, total_exec_time / 1000 AS seconds
FROM {}.pg_stat_statements s LEFT JOIN pg_roles r ON r.oid = userid JOIN pg_database d ON d.oid = dbid
WHERE calls > 0 AND coalesce(rolname, '') NOT IN ('pgdba_pooler', 'pgdba_monitor')
  AND NOT {} ORDER BY total_exec_time DESC LIMIT {})";

std::string redacted_query(const net::Rows& rows, size_t row) {
  return doctor::Redactor().settings(text_at(rows, row, "query"));
}

// `pooled` was read at most `pooled_age` seconds before the rows. A transaction that began since then may belong to
// another client of the pooler.
ActiveSession session_at(const net::Rows& rows, size_t row, const PooledClients& pooled, double pooled_age) {
  ActiveSession session;
  session.pid = rows.integer(row, "pid").value_or(0);
  session.user = text_at(rows, row, "usename");
  session.database = text_at(rows, row, "datname");
  session.application = text_at(rows, row, "application_name");
  session.backend_type = text_at(rows, row, "backend_type");
  session.state = text_at(rows, row, "state");
  session.wait_event = text_at(rows, row, "wait_event");
  session.query = redacted_query(rows, row);
  session.seconds = rows.number(row, "seconds");
  session.transaction_seconds = rows.number(row, "transaction_seconds");
  for (const std::string& pid : split(text_at(rows, row, "blockers"), ','))
    session.blocked_by.push_back(parse_int(pid).value_or(0));
  const int64_t port = rows.integer(row, "client_port").value_or(0);
  session.client = client_address(text_at(rows, row, "host"), port);
  for (const PooledBackend& backend : pooled.backends) {
    if (backend.pid != session.pid || backend.source_port != port) continue;
    session.pooler = backend.pooler;
    session.client = std::max(session.transaction_seconds, session.seconds) > pooled_age ? backend.client : "";
  }
  return session;
}

void add_statements(net::Loop& loop, const std::vector<deploy::ConnectionInfo>& members, const std::string& schema,
                    const TopOptions& options, Activity& out) {
  const std::string query = fmt::format(kStatementsQuery, schema, is_internal_statement(), options.limit);
  const auto results = query_each(loop, members, {kUntrackedSession, query}, from_seconds(options.timeout_s));
  for (size_t i = 0; i < members.size(); ++i) {
    const auto& rows = results[i].answers[1];
    if (!rows)
      out.unknown.push_back(fmt::format("statement statistics of {}: {}", members[i].member, results[i].problem));
    for (size_t row = 0; rows && row < rows->size(); ++row) {
      out.statements.push_back({members[i].member, text_at(*rows, row, "rolname"), text_at(*rows, row, "datname"),
                                redacted_query(*rows, row), rows->integer(row, "calls").value_or(0),
                                rows->integer(row, "rows").value_or(0), rows->number(row, "seconds").value_or(0)});
    }
  }
  std::ranges::stable_sort(out.statements, std::greater<>(), &StatementTotals::total_seconds);
  out.statements.resize(std::min(out.statements.size(), options.limit));
}

}  // namespace

Outcome<ActivitySampler> ActivitySampler::open(Context& context, const TopOptions& options) {
  // ClusterAction::begin() would fail without the agents, whose responses can depend on etcd.
  auto found = deploy::find_deployment(context, options.target);
  if (!found) return std::unexpected(found.error());
  if (auto own = (*found)->check_not_a_copy(context.loop); !own) return std::unexpected(own.error());
  ActivitySampler sampler;
  sampler.action_ = std::make_unique<ClusterAction>(context, std::move(*found));
  sampler.options_ = options;
  const Deployment& deployment = *sampler.action_->deployment;
  if (auto allowed = check_superuser_access(deployment); !allowed) return std::unexpected(allowed.error());
  sampler.refresh_status();
  const Sight& status = sampler.action_->before;
  for (size_t i = 0; i < status.members.size() && sampler.login_.user.empty(); ++i)
    sampler.login_ = deployment.member_connection(status, i).target;
  if (const auto connections = deployment.connections()) sampler.poolers_ = connections->poolers;
  for (const std::string& text : options.poolers) {
    const auto address = net::parse_url("http://" + text + (text.find(':') == std::string::npos ? ":6432" : ""));
    if (!address)
      return give_up(Exit::usage, fmt::format("--pooler {} is not HOST or HOST:PORT", text), "pgdba top --help");
    std::erase_if(sampler.poolers_, [&](const net::PgTarget& known) {
      return known.host == address->host && known.port == address->port;
    });
    net::PgTarget& pooler = sampler.poolers_.emplace_back(sampler.login_);
    pooler.host = address->host;
    pooler.port = address->port;
  }
  return sampler;
}

// A member's key, which has its address, expires while etcd is slow.
void ActivitySampler::refresh_status() {
  Sight status = action_->look_again(2s);
  for (const MemberSight& earlier : action_->before.members) {
    const auto member = std::ranges::find(status.members, earlier.name, &MemberSight::name);
    if (member == status.members.end()) {
      status.members.push_back(earlier);
    } else if (member->host.empty()) {
      member->host = earlier.host;
      member->port = earlier.port;
    }
  }
  std::ranges::sort(status.members, {}, &MemberSight::name);
  action_->before = std::move(status);
}

std::vector<deploy::ConnectionInfo> ActivitySampler::member_connections(const Sight& status) const {
  std::vector<deploy::ConnectionInfo> members;
  for (size_t i = 0; i < status.members.size(); ++i) {
    deploy::ConnectionInfo& member = members.emplace_back(inspection_connection(*action_->deployment, status, i));
    member.target.user = login_.user;
    member.target.password = login_.password;
    member.target.passfile = login_.passfile;
  }
  return members;
}

void ActivitySampler::add_tables(const std::vector<deploy::ConnectionInfo>& members, const std::string& primary_name,
                                 Activity& out) {
  net::Loop& loop = action_->context.loop;
  const auto primary = std::ranges::find(members, primary_name, &deploy::ConnectionInfo::member);
  if (primary == members.end()) {
    tables_ = {{}, "no primary is available"};
    next_table_scan_ = {};
  } else if (loop.now() >= next_table_scan_) {
    tables_ = scan_for_vacuum(loop, *primary, from_seconds(options_.timeout_s));
    tables_.tables.resize(std::min(tables_.tables.size(), options_.limit));
    next_table_scan_ = loop.after(kTableScanInterval);
  }
  out.tables = tables_.tables;
  if (!tables_.problem.empty()) out.unknown.push_back("tables that need vacuum: " + tables_.problem);
}

Outcome<Activity> ActivitySampler::sample() {
  net::Loop& loop = action_->context.loop;
  const Duration timeout = from_seconds(options_.timeout_s);
  if (std::exchange(sampled_, true)) refresh_status();
  const Sight& status = action_->before;
  const std::vector<deploy::ConnectionInfo> members = member_connections(status);
  const BootTime began = loop.now();
  const PooledClients pooled = read_pooled_clients(loop, poolers_, timeout);
  const std::string sessions_query = fmt::format(kSessionsQuery, is_internal_query());
  const auto results = query_each(loop, members, {kUntrackedSession, sessions_query, kStatisticsQuery}, timeout);
  const double elapsed = std::chrono::duration<double>(loop.now() - began).count();

  Activity out;
  out.cluster = action_->target.name.empty() ? status.scope : action_->target.name;
  out.leader = status.leader;
  out.waiting_clients = pooled.waiting;
  std::vector<deploy::ConnectionInfo> reachable, with_statistics;
  std::vector<std::string> without_statistics;
  std::string schema, primary = status.leader.value_or("");
  for (size_t i = 0; i < members.size(); ++i) {
    const std::string& name = members[i].member;
    const auto &sessions = results[i].answers[1], &statistics = results[i].answers[2];
    if (!sessions || !statistics) {
      out.unknown.push_back(name + ": " + results[i].problem);
      continue;
    }
    reachable.push_back(members[i]);
    if (primary.empty() && statistics->boolean(0, "standby") == false) primary = name;
    for (size_t row = 0; row < sessions->size(); ++row)
      out.sessions.emplace_back(session_at(*sessions, row, pooled, elapsed)).member = name;
    if (statistics->boolean(0, "privileged") != true)
      out.unknown.push_back(
          fmt::format("sessions of other roles on {}: {} is not a member of pg_monitor", name, login_.user));
    if (statistics->boolean(0, "loaded") == true && statistics->text(0, "schema")) {
      schema = text_at(*statistics, 0, "schema");
      with_statistics.push_back(members[i]);
    } else {
      without_statistics.push_back(name);
    }
  }
  if (status.answers == 0)
    out.unknown.push_back("the leader: no agent responds at " + join(action_->target.endpoints(), ", "));
  if (reachable.empty())
    return give_up(Exit::unreachable, "could not query any member: " + join(out.unknown, "; "),
                   status.answers == 0 ? action_->status_command() : query_failure_hint(*action_->deployment));
  std::ranges::stable_sort(out.sessions, std::greater<>(), &ActiveSession::transaction_seconds);
  out.unknown.insert(out.unknown.end(), pooled.problems.begin(), pooled.problems.end());
  if (!without_statistics.empty())
    out.unknown.push_back(fmt::format("pg_stat_statements is not enabled on {}: pgdba cluster config tune",
                                      join(without_statistics, ", ")));
  if (!with_statistics.empty()) add_statements(loop, with_statistics, schema, options_, out);
  add_tables(reachable, primary, out);
  return out;
}

}  // namespace pgdba::ops
