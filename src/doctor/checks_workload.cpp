// Blocked sessions and tables with many dead rows. The findings contain no statement text.
#include <array>

#include "doctor/checks.h"
#include "doctor/tables.h"

namespace pgdba::doctor {

namespace {

// One row for each blocker that is not itself blocked. Applications wait for advisory locks on purpose, and concurrent
// index builds wait for virtual transaction IDs. PostgreSQL 13 has no waitstart. A prepared transaction has the PID 0.
constexpr std::string_view kRootBlockers = R"(
WITH RECURSIVE waits AS (
  SELECT a.pid, l.locktype, unnest(pg_blocking_pids(a.pid)) AS blocker,
    coalesce((to_jsonb(l) ->> 'waitstart')::timestamptz, a.query_start) AS since
  FROM pg_locks l JOIN pg_stat_activity a USING (pid) WHERE NOT l.granted
), chains AS (
  SELECT blocker AS root, pid, locktype, since FROM waits WHERE blocker NOT IN (SELECT pid FROM waits)
  UNION SELECT c.root, w.pid, w.locktype, w.since FROM chains c JOIN waits w ON w.blocker = c.pid
)
SELECT root AS pid, a.usename, a.datname, a.state, count(*) AS waiting,
  count(*) || CASE count(*) WHEN 1 THEN ' session' ELSE ' sessions' END AS sessions,
  CASE root WHEN 0 THEN 'prepared transaction' ELSE coalesce(a.backend_type, 'process') END AS kind,
  extract(epoch FROM clock_timestamp() - min(since)) AS age
FROM chains c LEFT JOIN pg_stat_activity a ON a.pid = root WHERE locktype NOT IN ('advisory', 'virtualxid')
GROUP BY root, a.usename, a.datname, a.state, a.backend_type ORDER BY age DESC NULLS LAST LIMIT 3)";

std::optional<Urgency> lock_wait_urgency(const Fact& fact) {
  if (!fact.above("age", 30)) return std::nullopt;
  return fact.above("age", 300) || fact.above("waiting", 9) ? Urgency::now : Urgency::soon;
}

std::optional<Urgency> dead_row_urgency(const Fact& fact) {
  if (!fact.above("dead", 9999) || !fact.above("percent", 50)) return std::nullopt;
  return fact.is("autovacuum", "off") || fact.above("percent", 90) ? Urgency::soon : Urgency::advice;
}

constexpr std::array kWorkloadChecks = {
    Check{
        .name = "locks",
        .from = From::members,
        .asks = kRootBlockers,
        .urgent =
            [](const Fact& fact) { return fact.is("kind", "client backend") ? lock_wait_urgency(fact) : std::nullopt; },
        .says = "process {pid} of {usename} in {datname} on {member} ({state}) has blocked {sessions} for up to "
                "{age:time}; see `pgdba top{flag}` before you terminate it",
        .fix = "{psql} -c 'select pg_terminate_backend({pid})'"},
    Check{
        .name = "locks",
        .from = From::members,
        .asks = kRootBlockers,
        .urgent =
            [](const Fact& fact) { return fact.is("kind", "client backend") ? std::nullopt : lock_wait_urgency(fact); },
        .says = "a lock on {member} ({kind}) has blocked {sessions} for up to {age:time}",
        .fix = "pgdba top --once{flag}"},
    Check{.name = "dead rows",
          .asks = kDeadRows,
          .urgent = dead_row_urgency,
          .says = "table {table} in {database} has {dead:number} dead rows ({percent}%), which slow down its scans; "
                  "autovacuum is {autovacuum} for it",
          .fix = "{psql} -d {database:shell} -c {statement:shell}"},
};

}  // namespace

std::span<const Check> workload_checks() {
  return kWorkloadChecks;
}

}  // namespace pgdba::doctor
