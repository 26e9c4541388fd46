// Finds the reasons why an upgrade would fail on this member, while it is still serving.
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <set>

#include "base/text.h"
#include "os/durable.h"
#include "pg/archive/archive.h"
#include "pg/config/own_files.h"
#include "pg/config/own_settings.h"
#include "pg/config/trial_start.h"
#include "pg/datadir/elsewhere.h"
#include "upgrade/databases.h"
#include "upgrade/pg_upgrade.h"
#include "upgrade/transfer.h"
#include "upgrade/workspace.h"

namespace pgdba::upgrade {

namespace {

// Returns statements that fail on the new version if it lacks an extension, a setting, a column of a system view, or a
// library. `pg_upgrade --check` finds only the last of these, and only on the primary.
constexpr const char* kRequirements = R"(
  SELECT format('DO %L', format('BEGIN ASSERT %s, %L; END', condition, message)) FROM (
    SELECT format('EXISTS (SELECT FROM pg_available_extensions WHERE name = %L)', extname),
           format('extension %s is not installed (database %s)', extname, current_database()) FROM pg_extension
    UNION SELECT format('current_setting(%L, true) IS NOT NULL', name), format('a setting was removed: ALTER ROLE %s%s RESET %s',
                        coalesce(nullif(setrole, 0)::regrole::text, 'ALL'), ' IN DATABASE ' || quote_ident(datname), name)
      FROM pg_db_role_setting LEFT JOIN pg_database d ON d.oid = setdatabase, unnest(setconfig) s, split_part(s, '=', 1) name
      WHERE name NOT LIKE '%.%'
    UNION SELECT format('EXISTS (SELECT FROM pg_attribute WHERE attrelid = to_regclass(%L) AND attname = %L)', attrelid::regclass, attname),
                 format('%s in database %s uses %s.%s', pg_describe_object(classid, objid, 0), current_database(), attrelid::regclass, attname)
      FROM pg_depend JOIN pg_attribute ON (attrelid, attnum) = (refobjid, refobjsubid)
      WHERE refclassid = 'pg_class'::regclass AND refobjid < 16384 AND objid >= 16384) required (condition, message)
  UNION SELECT format('LOAD %L', probin) FROM pg_proc WHERE probin IS NOT NULL AND oid >= 16384
    AND prolang = (SELECT oid FROM pg_language WHERE lanname = 'c'))";

// pg_upgrade refuses these without saying what to do.
constexpr const char* kObstacles = R"(
  SELECT format('commit or roll back prepared transaction %L in database %s', gid, database) FROM pg_prepared_xacts
  UNION ALL SELECT format('run ALTER DATABASE %I ALLOW_CONNECTIONS true, or drop that database', datname)
    FROM pg_database WHERE NOT datallowconn AND datname <> 'template0' LIMIT 8)";

constexpr const char* kCatalogSize = R"(SELECT sum(pg_total_relation_size(oid)) FROM pg_class
  WHERE relnamespace = 'pg_catalog'::regnamespace AND relkind = 'r' AND relname <> 'pg_largeobject')";

constexpr const char* kLosses = R"(
  SELECT format(CASE WHEN slot_type = 'physical' THEN 'physical replication slot %s will be lost; its consumer needs a new base backup'
      WHEN {0} < 17 THEN 'logical replication slot %s will be lost, with the changes that it has not delivered'
      ELSE 'logical replication slot %s is kept, but the upgrade is aborted unless its consumer has confirmed all changes' END, slot_name)
    FROM pg_replication_slots WHERE NOT temporary AND slot_name <> ALL (string_to_array({1}, ','))
  UNION ALL SELECT format('subscription %s in database %s will be disabled and lose its state; afterwards, truncate its tables '
      'before you enable and refresh it, because all rows are copied again', subname, datname)
    FROM pg_subscription JOIN pg_database d ON d.oid = subdbid WHERE {0} < 17
  UNION ALL SELECT 'the commit timestamps of existing transactions will be lost' WHERE current_setting('track_commit_timestamp')::bool)";

Result<pg::Install> find_new_programs(const Job& job) {
  const int wanted = static_cast<int>(job.order.integer("to"));
  const std::string bin_dir = job.order.text("bin_dir");
  auto install = pg::find_install(bin_dir, bin_dir.empty() ? wanted : 0);
  if (!install && bin_dir.empty())
    return fail(Errc::denied,
                fmt::format("PostgreSQL {0} is not installed: sudo apt-get install postgresql-{0}, or use --pg-bin-dir",
                            wanted));
  if (!install) return install;
  if (wanted != 0 && install->major() != wanted)
    return fail(Errc::denied, fmt::format("{} has PostgreSQL {}, not {}", bin_dir, install->major(), wanted));
  if (install->major() <= job.member.integer("postgres"))
    return fail(Errc::denied, fmt::format("{} has PostgreSQL {}, and the cluster already runs {}", install->bin_dir,
                                          install->major(), job.member.integer("postgres")));
  for (const char* name : {"initdb", "pg_upgrade", "pg_controldata", "pg_basebackup", "pg_rewind"}) {
    if (::access(install->program(name).c_str(), X_OK) != 0)
      return os::fail_errno(Errc::denied, install->program(name));
  }
  return install;
}

Result<void> check_directories(Job& job, int major) {
  const pg::Layout& layout = job.layout;
  if (auto movable = job.check_data_movable(); !movable) return movable;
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
  if (!sizes) return tl::unexpected(sizes.error());
  uint64_t bytes =
      uint64_t{128} << 20;  // initdb and WAL; the catalogs need space for their dump, their WAL and themselves
  for (const std::string& size : *sizes) bytes += 3 * static_cast<uint64_t>(parse_int(size).value_or(0));
  return job.check_room(bytes);
}

// The new cluster starts on timeline 1. Its replicas would follow the history files of the old one.
Result<void> check_archive(const Job& job) {
  if (!pg::unarchived(job.layout).empty())
    return fail(Errc::denied, "it has WAL that is not archived yet; see pgdba status");
  const auto altered = pg::read_auto_conf(job.layout);
  for (const char* name : {"archive_command", "restore_command", "archive_library"}) {
    const std::string value = altered.contains(name) ? altered.at(name) : job.order["parameters"].text(name);
    static const std::set<std::string_view> kNoArchive = {"",     "true",   "/bin/true", "/usr/bin/true", ":",
                                                          "cd .", "exit 0", "false",     "/bin/false"};
    const bool replaced = !altered.contains(name) && job.order["new_parameters"].text(name) != value;
    if (!kNoArchive.contains(trim(value)) && !wire::is_our_command(value) && !replaced)
      return fail(Errc::denied, fmt::format("the new version needs a separate WAL archive: set {0} only with pgdba "
                                            "cluster config, and add --set {0}=…",
                                            name));
  }
  return {};
}

// Starts the new version in single-user mode with the member's settings, and loads what the databases need.
Result<void> check_new_server(Job& job, const pg::Install& install) {
  const Workspace work(job.layout);
  auto statements = query_all_databases(job, kRequirements);
  if (!statements) return tl::unexpected(statements.error());
  // Single-user mode ends a statement at a line break, even inside a name.
  for (std::string& statement : *statements) std::ranges::replace(statement, '\n', ' ');
  std::string settings = pg::setting_line("include_if_exists", job.layout.base_conf());
  for (const auto& [name, value] : *job.order["new_parameters"].as_object()) {
    if (value.as_text() != nullptr && !pg::is_own_setting(name)) settings += pg::setting_line(name, *value.as_text());
  }
  settings += pg::setting_line("include_if_exists", job.layout.auto_conf());
  const std::set<std::string> unique(statements->begin(), statements->end());
  auto written = os::write_atomic(work.file("trial.conf"), settings, 0600, false);
  if (written)
    written = os::write_atomic(work.file("trial.sql"), fmt::format("{}\n", fmt::join(unique, "\n")), 0600, false);
  if (!written) return written;
  std::vector<std::string> argv = {"sh",
                                   "-c",
                                   R"(exec "$@" <"$0")",
                                   work.file("trial.sql"),
                                   install.program("postgres"),
                                   "--single",
                                   "-F",
                                   "-D",
                                   work.new_data(),
                                   "--config_file=" + work.file("trial.conf"),
                                   "--data_directory=" + work.new_data(),
                                   "--shared_buffers=16MB",
                                   "--huge_pages=off",
                                   "--archive_mode=off",
                                   "--log_destination=stderr",
                                   "--log_min_messages=warning",
                                   "--lc_messages=C",
                                   "--log_checkpoints=off",
                                   "--plpgsql.check_asserts=on",
                                   "template1"};
  std::string output;
  const auto ran = job.runner.run(std::move(argv), 5min, {{kProcessMarker, work.root}},
                                  [&](const std::string& so_far) { output = so_far; });
  std::vector<std::string> errors;
  for (const std::string& line : split(ran.value_or(output), '\n')) {
    for (const std::string_view severity : {"ERROR:  ", "FATAL:  ", "LOG:  "}) {
      const size_t at = line.find(severity);
      if (at == std::string::npos || (ran && severity == "LOG:  ") || line.ends_with("contains errors")) continue;
      errors.push_back(line.substr(0, line.find(" in file \"" + work.root)).substr(at + severity.size()));
    }
  }
  if (ran && errors.empty()) return {};
  if (ran)
    return fail(Errc::denied,
                fmt::format("PostgreSQL {} lacks what the databases use: {}", install.major(), join(errors, "; ")));
  const std::string cause = errors.empty() ? ran.error().text : join(errors, "; ");
  const bool altered = cause.find("postgresql.auto.conf") != std::string::npos;
  return fail(
      Errc::denied,
      fmt::format("PostgreSQL {} does not start with the current settings: {}; {}", install.major(), cause,
                  altered ? "run ALTER SYSTEM RESET on this member" : "change the setting, or add --set NAME=null"));
}

Answer check_member(Job& job) {
  const Workspace work(job.layout);
  const auto install = find_new_programs(job);
  if (!install) return tl::unexpected(install.error());
  const bool leads = job.member.boolean("leads");
  const auto obstacles = query(job, kObstacles);
  if (!obstacles) return tl::unexpected(obstacles.error());
  if (!obstacles->empty()) return fail(Errc::denied, join(*obstacles, "; "));
  auto good = check_directories(job, install->major());
  if (good) good = check_archive(job);
  if (good && !leads) good = check_source_reachable(job);
  if (good) good = create_new_cluster(job, *install);
  if (good && ::link(job.layout.in_data("PG_VERSION").c_str(), work.file("link").c_str()) != 0)
    return os::fail_errno(Errc::denied, "could not create a hard link in " + work.root);
  if (good) good = check_new_server(job, *install);
  if (good && job.member["plan"].boolean("enabled")) good = backup::check_pgbackrest_supports(job, work.new_data());
  if (good && leads) good = run_pg_upgrade(job, install->bin_dir, Mode::check);
  if (!good) return backup::answer_of(good);
  const auto losses = query(
      job, fmt::format(kLosses, job.member.integer("postgres"), net::quote_literal(job.order.text("member_slots"))));
  if (!losses) return tl::unexpected(losses.error());
  wire::JsonValue out;
  return out.set("bin_dir", install->bin_dir)
      .set("to", install->major())
      .set("warnings", wire::JsonValue::List(losses->begin(), losses->end()));
}

}  // namespace

Answer check_job(Job& job) {
  Answer answer = check_member(job);
  if (!answer) answer.error().code = Errc::denied;
  const auto removed = Workspace(job.layout).remove();
  return answer && !removed ? backup::answer_of(removed) : answer;
}

}  // namespace pgdba::upgrade
