// Finds the reasons why an upgrade would fail on this member, while it is still serving.
#include <fmt/format.h>
#include <unistd.h>

#include <set>

#include "base/postgres_versions.h"
#include "base/text.h"
#include "os/durable.h"
#include "os/packages.h"
#include "pg/archive/archive.h"
#include "pg/config/own_files.h"
#include "pg/config/trial_start.h"
#include "pg/datadir/elsewhere.h"
#include "pg/datadir/replacement.h"
#include "upgrade/databases.h"
#include "upgrade/pg_upgrade.h"
#include "upgrade/transfer.h"
#include "upgrade/trials.h"
#include "upgrade/workspace.h"

namespace pgdba::upgrade {

namespace {

// pg_upgrade refuses these without saying what to do.
constexpr const char* kObstacles = R"(
  SELECT format('commit or roll back prepared transaction %L in database %s', gid, database) FROM pg_prepared_xacts
  UNION ALL SELECT format('run ALTER DATABASE %I ALLOW_CONNECTIONS true, or drop that database', datname)
    FROM pg_database WHERE NOT datallowconn AND datname <> 'template0' LIMIT 8)";

constexpr const char* kCatalogSize = R"(SELECT sum(pg_total_relation_size(oid)) FROM pg_class
  WHERE relnamespace = 'pg_catalog'::regnamespace AND relkind = 'r' AND relname <> 'pg_largeobject')";

// The offsets become twice as large.
constexpr const char* kRewrittenMultixactSize =
    R"(SELECT coalesce(sum(factor * (pg_stat_file(path || file, true)).size), 0)
  FROM (VALUES ('pg_multixact/offsets/', 2), ('pg_multixact/members/', 1)) AS directories(path, factor), pg_ls_dir(path) AS file)";

constexpr const char* kLosses = R"(
  SELECT format(CASE WHEN slot_type = 'physical' THEN 'physical replication slot %s will be lost; its consumer needs a new base backup'
      WHEN NOT {0} THEN 'logical replication slot %s will be lost, with the changes that it has not delivered'
      ELSE 'logical replication slot %s is kept, but the upgrade is aborted unless its consumer has confirmed all changes' END, slot_name)
    FROM pg_replication_slots WHERE NOT temporary AND slot_name <> ALL (string_to_array({1}, ','))
  UNION ALL SELECT format('subscription %s in database %s will be disabled and lose its state; afterwards, truncate its tables '
      'before you enable and refresh it, because all rows are copied again', subname, datname)
    FROM pg_subscription JOIN pg_database d ON d.oid = subdbid WHERE NOT {0}
  UNION ALL SELECT format('replication origin %s will be lost, with its position', roname)
    FROM pg_replication_origin WHERE roname !~ '^pg_[0-9_]+$'
  UNION ALL SELECT 'the commit timestamps of existing transactions will be lost' WHERE current_setting('track_commit_timestamp')::bool)";

Result<pg::Install> find_new_programs(const Job& job, const jobs::CheckUpgrade& order) {
  const int wanted = order.to;
  if (auto known = check_known_pg_version(wanted); !known) return std::unexpected(known.error());
  const std::string& bin_dir = order.bin_dir;
  auto install = pg::find_install(bin_dir, bin_dir.empty() ? wanted : 0);
  if (!install && bin_dir.empty())
    return fail(Errc::denied, fmt::format("PostgreSQL {} is not installed: {}, or use --pg-bin-dir", wanted,
                                          os::install_hint(os::Package::postgres, wanted)));
  if (!install) return install;
  if (auto known = check_known_pg_version(install->major()); !known) return std::unexpected(known.error());
  if (wanted != 0 && install->major() != wanted)
    return fail(Errc::denied, fmt::format("{} has PostgreSQL {}, not {}", bin_dir, install->major(), wanted));
  if (install->major() <= job.member.postgres)
    return fail(Errc::denied, fmt::format("{} has PostgreSQL {}, and the cluster already runs {}", install->bin_dir,
                                          install->major(), job.member.postgres));
  for (const char* name : {"initdb", "pg_upgrade", "pg_controldata", "pg_basebackup", "pg_rewind", "pg_dump",
                           "pg_dumpall", "pg_restore", "psql"}) {
    if (::access(install->program(name).c_str(), X_OK) != 0)
      return os::fail_errno(Errc::denied, install->program(name));
  }
  return install;
}

Result<void> check_directories(Job& job, int major) {
  const pg::Layout& layout = job.layout;
  if (auto movable = pg::check_data_movable(job.layout); !movable) return movable;
  if (const auto mounts = pg::mounted_below(layout.data_dir); !mounts.empty())
    return fail(Errc::denied,
                mounts.front() + " is a mount point inside the data directory; replace it with a symbolic link");
  for (const std::string& directory : pg::folders_elsewhere(layout)) {
    if (os::real_path(directory).starts_with(os::real_path(layout.data_dir) + "/"))
      return fail(Errc::denied,
                  directory + " is linked from the data directory and also located inside it; move it elsewhere");
  }
  if (auto unused = check_tablespaces_unused(layout.data_dir, major); !unused) return unused;
  const auto sizes = query_all_databases(job, kCatalogSize);
  if (!sizes) return std::unexpected(sizes.error());
  uint64_t bytes =
      uint64_t{192} << 20;  // initdb, a copy and WAL; the catalogs need space for their dump, their WAL and themselves
  for (const std::string& size : *sizes) bytes += 3 * static_cast<uint64_t>(parse_int(size).value_or(0));
  if (pg_gains(job.member.postgres, major, PgFeature::wide_multixact_offsets)) {
    const auto size = query(job, kRewrittenMultixactSize);
    if (!size) return std::unexpected(size.error());
    for (const std::string& row : *size) bytes += static_cast<uint64_t>(parse_int(row).value_or(0));
  }
  return job.check_room(bytes);
}

// The new cluster starts on timeline 1. Its replicas would follow the history files of the old one.
Result<void> check_archive(const Job& job) {
  if (!pg::unarchived(job.layout).empty())
    return fail(Errc::denied, "it has WAL that is not archived yet; see pgdba status");
  const auto altered = pg::read_auto_conf(job.layout);
  const auto value_in = [](const jobs::Parameters& parameters, const char* name) {
    return parameters.contains(name) ? parameters.at(name) : "";
  };
  for (const char* name : {"archive_command", "restore_command", "archive_library"}) {
    const std::string value = altered.contains(name) ? altered.at(name) : value_in(job.inputs.parameters, name);
    static const std::set<std::string_view> kNoArchive = {"",     "true",   "/bin/true", "/usr/bin/true", ":",
                                                          "cd .", "exit 0", "false",     "/bin/false"};
    const bool replaced = !altered.contains(name) && value_in(job.inputs.new_parameters, name) != value;
    if (!kNoArchive.contains(trim(value)) && !wire::is_our_command(value) && !replaced)
      return fail(Errc::denied, fmt::format("the new version needs a separate WAL archive: set {0} only with pgdba "
                                            "cluster config, and add --set {0}=…",
                                            name));
  }
  return {};
}

Result<void> check_parameter_names(const Job& job) {
  for (const auto& [name, value] : job.inputs.changes) {
    if (value && !pg::is_valid_in_file(name))
      return fail(Errc::denied, fmt::format("--set: \"{}\" is not a valid parameter name", name));
  }
  return {};
}

Result<jobs::UpgradeChecked> check_member(Job& job, const jobs::CheckUpgrade& order) {
  const Workspace work(job.layout);
  const auto install = find_new_programs(job, order);
  if (!install) return std::unexpected(install.error());
  const bool leads = job.member.leads;
  const auto obstacles = query(job, kObstacles);
  if (!obstacles) return std::unexpected(obstacles.error());
  if (!obstacles->empty()) return fail(Errc::denied, join(*obstacles, "; "));
  auto good = check_directories(job, install->major());
  if (good) good = check_parameter_names(job);
  if (good) good = check_archive(job);
  if (good && !leads) good = check_source_reachable(job);
  if (good) good = create_new_cluster(job, *install);
  if (good && ::link(job.layout.in_data("PG_VERSION").c_str(), work.file("link").c_str()) != 0)
    return os::fail_errno(Errc::denied, "could not create a hard link in " + work.root);
  if (!good) return std::unexpected(good.error());
  auto warnings = try_member_start(job, *install);
  if (!warnings) return std::unexpected(warnings.error());
  if (job.member.plan && job.member.plan->enabled) good = backup::check_pgbackrest_supports(job, work.new_data());
  if (!good) return std::unexpected(good.error());
  if (leads) {
    const auto notes = run_pg_upgrade(job, install->bin_dir, Mode::check);
    good = notes.and_then([&](const Column&) { return try_schema_restore(job, *install); });
    if (!good) return std::unexpected(good.error());
    warnings->insert(warnings->end(), notes->begin(), notes->end());
  }
  const bool keeps_logical = pg_has(job.member.postgres, PgFeature::upgrade_keeps_logical_replication);
  const auto losses =
      query(job, fmt::format(kLosses, keeps_logical, net::quote_literal(join(job.inputs.member_slots, ","))));
  if (!losses) return std::unexpected(losses.error());
  warnings->insert(warnings->begin(), losses->begin(), losses->end());
  return jobs::UpgradeChecked{*warnings, install->bin_dir, install->major()};
}

}  // namespace

Result<jobs::UpgradeChecked> check_job(Job& job, const jobs::CheckUpgrade& order) {
  auto answer = check_member(job, order);
  if (!answer) answer.error().code = Errc::denied;
  const auto removed = Workspace(job.layout).remove();
  if (answer && !removed) return std::unexpected(removed.error());
  return answer;
}

}  // namespace pgdba::upgrade
