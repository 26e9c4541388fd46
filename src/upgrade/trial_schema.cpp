// Repeats pg_upgrade's dump and restore of the schema, from the running server into the new cluster.
#include <fmt/format.h>

#include "base/postgres_versions.h"
#include "base/text.h"
#include "upgrade/pg_upgrade.h"
#include "upgrade/trial_server.h"
#include "upgrade/trials.h"

namespace pgdba::upgrade {

namespace {

// The tablespaces are created in the workspace, because a dump of them would name their real locations.
constexpr const char* kTablespaces = "SELECT oid || ' ' || quote_ident(spcname) FROM pg_tablespace WHERE oid >= 16384";
// pg_restore connects to template1 for the other databases.
constexpr const char* kRestoreOrder =
    "SELECT datname FROM pg_database WHERE datallowconn ORDER BY datname <> 'template1', oid";

class SchemaTrial {
 public:
  SchemaTrial(Job& job, const pg::Install& install)
      : job_(job),
        install_(install),
        work_(job.layout),
        server_(job, install, work_.new_data(), bootstrap_superuser(work_)) {}

  Result<void> run();

 private:
  Result<void> restore_roles();
  Result<void> create_tablespaces();
  Result<void> restore_database(const std::string& name);
  Result<void> dump(const char* program, std::vector<std::string> options);
  Result<void> restore(const char* program, std::vector<std::string> options);
  Result<void> run_program(const char* program, std::vector<std::string> options);

  Job& job_;
  const pg::Install& install_;
  Workspace work_;
  TrialServer server_;
  std::string dump_file_ = work_.file("schema.dump");
};

Result<void> SchemaTrial::run_program(const char* program, std::vector<std::string> options) {
  options.insert(options.begin(), install_.program(program));
  std::string output;
  const auto ran = job_.runner.run(std::move(options), backup::kLongWork, upgrade_environment(job_),
                                   [&](const std::string& so_far) { output = so_far; });
  if (ran) return {};
  // pg_restore names the object only in this line.
  const size_t entry = output.rfind("from TOC entry");
  if (entry == std::string::npos) return std::unexpected(ran.error());
  return fail(Errc::invalid,
              fmt::format("{} ({})", ran.error().text, output.substr(entry, output.find('\n', entry) - entry)));
}

Result<void> SchemaTrial::dump(const char* program, std::vector<std::string> options) {
  options.insert(options.end(),
                 {"--host=" + job_.socket().host, fmt::format("--port={}", job_.socket().port),
                  "--username=" + bootstrap_superuser(work_), "--binary-upgrade", "--quote-all-identifiers",
                  "--lock-wait-timeout=30s", "--no-sync", "--file=" + dump_file_});
  return run_program(program, std::move(options));
}

Result<void> SchemaTrial::restore(const char* program, std::vector<std::string> options) {
  const std::vector<std::string> connection = server_.client_options();
  options.insert(options.begin(), connection.begin(), connection.end());
  return run_program(program, std::move(options));
}

Result<void> SchemaTrial::restore_roles() {
  return dump("pg_dumpall", {"--roles-only"}).and_then([&] {
    return restore("psql",
                   {"--no-psqlrc", "--quiet", "--set=ON_ERROR_STOP=on", "--dbname=template1", "--file=" + dump_file_});
  });
}

Result<void> SchemaTrial::create_tablespaces() {
  const auto tablespaces = query(job_, kTablespaces);
  if (!tablespaces) return std::unexpected(tablespaces.error());
  for (const std::string& tablespace : *tablespaces) {
    const std::string oid = tablespace.substr(0, tablespace.find(' ')), location = work_.file("tablespace." + oid);
    std::vector<std::string> options = {"--no-psqlrc", "--set=ON_ERROR_STOP=on", "--dbname=template1"};
    if (pg_has(install_.major(), PgFeature::upgrade_keeps_tablespace_oids))
      options.push_back(fmt::format("--command=SELECT pg_catalog.binary_upgrade_set_next_pg_tablespace_oid({})", oid));
    options.push_back(fmt::format("--command=CREATE TABLESPACE {} LOCATION {}", tablespace.substr(oid.size() + 1),
                                  net::quote_literal(location)));
    if (auto created = os::make_private_folder(location).and_then([&] { return restore("psql", options); }); !created)
      return created;
  }
  return {};
}

Result<void> SchemaTrial::restore_database(const std::string& name) {
  std::vector<std::string> dump_options = {"--format=custom", "--dbname=" + pg::format_conninfo({{"dbname", name}})};
  if (pg_has(install_.major(), PgFeature::upgrade_keeps_statistics)) {
    dump_options.insert(dump_options.end(), {"--no-data", "--sequence-data", "--statistics"});
  } else {
    dump_options.emplace_back("--schema-only");
  }
  std::vector<std::string> options = {"--create", "--exit-on-error", "--verbose",
                                      name == "template1" ? "--dbname=postgres" : "--dbname=template1"};
  if (name == "template1" || name == "postgres") options.emplace_back("--clean");
  if (pg_has(install_.major(), PgFeature::restore_transaction_size)) options.emplace_back("--transaction-size=125");
  options.push_back(dump_file_);
  return dump("pg_dump", dump_options)
      .and_then([&] { return restore("pg_restore", options); })
      .transform_error([&](Error error) { return std::move(error).context("database " + name); });
}

Result<void> SchemaTrial::run() {
  const auto databases = query(job_, kRestoreOrder);
  if (!databases) return std::unexpected(databases.error());
  std::vector<std::string> options = upgrade_server_options();
  options.insert(options.end(), {"-b", "--fsync=off", "--full_page_writes=off", "--archive_mode=off"});
  auto done = server_.start(options);
  if (done) done = restore_roles();
  if (done) done = create_tablespaces();
  for (const std::string& database : *databases) {
    if (done) done = restore_database(database);
  }
  return done.and_then([&] { return server_.stop(); });
}

}  // namespace

Result<void> try_schema_restore(Job& job, const pg::Install& install) {
  backup::say(fmt::format("restoring the schema into an empty PostgreSQL {}", install.major()));
  return SchemaTrial(job, install).run().transform_error([&](Error error) {
    return std::move(error).context(fmt::format("the schema cannot be restored in PostgreSQL {}", install.major()));
  });
}

}  // namespace pgdba::upgrade
