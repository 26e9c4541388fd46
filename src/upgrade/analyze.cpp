// Rebuilds the statistics after an upgrade. Unlike vacuumdb, ANALYZE also covers partitioned tables.
#include "upgrade/databases.h"

namespace pgdba::upgrade {

namespace {

constexpr const char* kOutdatedExtensions = R"(
  SELECT format('extension %1$s in database %2$s can be updated from %3$s to %4$s: ALTER EXTENSION %1$I UPDATE',
                name, current_database(), installed_version, default_version)
  FROM pg_available_extensions WHERE installed_version <> default_version)";

}  // namespace

Answer analyze_job(Job& job) {
  // From version 18 on, pg_upgrade keeps most statistics. Before that, rough ones are better than waiting for exact
  // ones.
  if (job.member.integer("postgres") < 18) {
    if (auto rough = query_all_databases(job, "ANALYZE", {{"default_statistics_target", "1"}}); !rough)
      return tl::unexpected(rough.error());
    backup::say("preliminary statistics are available");
  }
  if (auto exact = query_all_databases(job, "ANALYZE"); !exact) return tl::unexpected(exact.error());
  return query_all_databases(job, kOutdatedExtensions).map([](const Column& warnings) {
    return wire::JsonValue(wire::JsonValue().set("warnings", wire::JsonValue::List(warnings.begin(), warnings.end())));
  });
}

}  // namespace pgdba::upgrade
