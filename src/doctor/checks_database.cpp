// Checks of resources inside the database whose exhaustion stops it, and of its collations.
#include <array>

#include "doctor/checks.h"
#include "doctor/tables.h"

namespace pgdba::doctor {

namespace {

constexpr double kHour = 3600, kDay = 24 * kHour;
// PostgreSQL refuses to write 3 million before 2^31, and vacuums without regard for others from 1.6 billion on.
constexpr double kManyXids = 8e8, kTooManyXids = 1.6e9;

std::optional<Urgency> by_age(const Fact& fact) {
  return fact.above("age", kDay)    ? std::optional(Urgency::now)
         : fact.above("age", kHour) ? std::optional(Urgency::soon)
                                    : std::nullopt;
}

constexpr std::string_view kIds =
    "SELECT datname, greatest(age(datfrozenxid), mxid_age(datminmxid)) AS ids FROM pg_database WHERE datallowconn "
    "AND datconnlimit <> -2 ORDER BY ids DESC LIMIT 3";

constexpr std::array kDatabaseChecks = {
    Check{.name = "ids",
          .from = From::primary,
          .asks = kIds,
          .urgent =
              [](const Fact& fact) {
                return fact.above("ids", kTooManyXids) ? std::optional(Urgency::now)
                       : fact.above("ids", kManyXids)  ? std::optional(Urgency::soon)
                                                       : std::nullopt;
              },
          .says = "{datname} has used {ids:number} of 2147483648 transaction IDs since it was last frozen; writes fail "
                  "at the limit",
          .fix = "{psql} -d {datname:shell} -c vacuum"},
    Check{.name = "connections",
          .from = From::members,
          .asks = "SELECT count(*) AS used, current_setting('max_connections')::int AS most, 100 * count(*) / "
                  "current_setting('max_connections')::int AS percent "
                  "FROM pg_stat_activity WHERE backend_type IN ('client backend', 'walsender')",
          .urgent =
              [](const Fact& fact) {
                return fact.above("percent", 94)   ? std::optional(Urgency::now)
                       : fact.above("percent", 80) ? std::optional(Urgency::soon)
                                                   : std::nullopt;
              },
          .says = "{used} of {most} connections on {member} are in use; connecting through the pooler requires fewer",
          .fix = "{psql} -c 'select usename, application_name, state, count(*) from pg_stat_activity group by 1, 2, 3 "
                 "order by 4 desc'"},
    Check{.name = "transaction",
          .from = From::members,
          .asks = "SELECT pid, usename, datname, state, extract(epoch FROM clock_timestamp() - xact_start) AS age FROM "
                  "pg_stat_activity "
                  "WHERE backend_type = 'client backend' AND pid <> pg_backend_pid() AND xact_start IS NOT NULL ORDER "
                  "BY xact_start LIMIT 3",
          .urgent = by_age,
          .says = "a transaction of {usename} in {datname} on {member} is {age:time} old ({state}): VACUUM cannot "
                  "remove rows deleted or updated since it began",
          .fix = "{psql} -c 'select pg_terminate_backend({pid})'"},
    Check{.name = "prepared",
          .from = From::primary,
          .asks = "SELECT database, owner, extract(epoch FROM clock_timestamp() - prepared) AS age, 'rollback prepared "
                  "' || quote_literal(gid) AS statement "
                  "FROM pg_prepared_xacts ORDER BY prepared LIMIT 3",
          .urgent = by_age,
          .says = "a prepared transaction of {owner} in {database} has been pending for {age:time}: it holds its "
                  "locks, even across a restart",
          .fix = "{psql} -d {database:shell} -c {statement:shell}"},
    Check{.name = "collation",
          .asks = kCollations,
          .urgent = [](const Fact& fact) { return fact.find("remedy") ? std::optional(Urgency::now) : std::nullopt; },
          .says = "{member} provides database {database} with {changes}: indexes on text can return wrong results "
                  "until they are rebuilt, which blocks access to each table in turn",
          .fix = "{remedy}"},
    Check{.name = "collation",
          .asks = kCollations,
          .urgent = [](const Fact& fact) { return fact.find("remedy") ? std::nullopt : std::optional(Urgency::now); },
          .says = "{member} provides database {database} with {changes}: its queries can return wrong results. Install "
                  "the same libc and ICU as on the primary, restart it, then run doctor for the primary's cluster",
          .fix = ""},
};

}  // namespace

std::span<const Check> database_checks() {
  return kDatabaseChecks;
}

}  // namespace pgdba::doctor
