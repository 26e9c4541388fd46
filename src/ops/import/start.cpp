// `pgdba import start`.
#include <fmt/format.h>
#include <sys/statvfs.h>

#include "base/human.h"
#include "base/text.h"
#include "ops/app/password_file.h"
#include "ops/import/checks.h"
#include "ops/import/comparison.h"
#include "ops/import/copy_progress.h"
#include "ops/import/decision.h"
#include "ops/import/direct_copy.h"
#include "ops/import/dump_programs.h"
#include "ops/import/new_database.h"
#include "ops/import/new_import.h"
#include "ops/import/replication.h"
#include "ops/import/source_address.h"
#include "ops/import/source_schema.h"
#include "os/files.h"

namespace pgdba::ops::imports {

namespace {

constexpr int64_t kBytesOfLargeTable = 8 << 20;

class Start {
 public:
  explicit Start(ImportRun& run) : run_(run) {}
  Outcome<void> check();
  Result<void> prepare_replication();
  Outcome<void> copy_offline();

 private:
  Result<void> run_checks(std::map<std::string, Secret> passwords, Checklist& checks);
  void check_programs(Checklist& checks);
  Result<void> create_empty_database();
  Result<void> dump_and_restore(bool with_data);
  Result<void> verify_offline_copy();

  ImportRun& run_;
  RolePlan roles_;
  DatabaseLocale locale_;
  std::vector<SourceTable> tables_;
  std::optional<DumpPrograms> programs_;
};

void Start::check_programs(Checklist& checks) {
  const int source = run_.source.major(), cluster = run_.cluster.major();
  checks.add(
      "versions", Severity::refusal,
      source > cluster ? fmt::format("the source runs PostgreSQL {}, and the cluster only {}", source, cluster) : "",
      "pgdba cluster upgrade");
  if (source > cluster) return;
  const auto programs = DumpPrograms::find(run_, source);
  checks.add("pg_dump", programs);
  if (programs) programs_ = *programs;
  int64_t bytes = 0;
  for (const SourceTable& table : tables_) bytes += run_.options.offline ? table.bytes : 0;
  const std::string directory = work_directory(run_.record), parent = directory.substr(0, directory.rfind('/'));
  struct statvfs disk{};
  const bool fits = ::statvfs(parent.c_str(), &disk) == 0 && std::cmp_greater(disk.f_bavail * disk.f_frsize, bytes);
  checks.add("space for the dump", Severity::refusal,
             fits ? "" : fmt::format("{} does not have {} free", parent, human_bytes(static_cast<uint64_t>(bytes))),
             "the same command with another directory in TMPDIR");
}

Result<void> Start::run_checks(std::map<std::string, Secret> passwords, Checklist& checks) {
  auto roles = plan_roles(run_, std::move(passwords));
  if (!roles) return std::unexpected(roles.error());
  roles_ = std::move(*roles);
  auto tables = read_tables(run_.source);
  if (!tables) return std::unexpected(tables.error());
  tables_ = std::move(*tables);
  const auto locale = run_.source.query(database_locale_query("current_database()"));
  if (!locale) return std::unexpected(locale.error());
  locale_ = database_locale_of(*locale);
  const auto bytes = run_.source.value("SELECT pg_database_size(current_database())");
  if (!bytes) return std::unexpected(bytes.error());
  check_programs(checks);
  check_roles(run_, roles_, checks);
  const std::string& database = run_.source_address.dbname;
  checks.add("database name", Severity::warning,
             database == run_.record.app ? "" : fmt::format("database {} will be named {}", database, run_.record.app),
             "one URL cannot list both the source and the cluster, so change the application's URL at the cutover");
  const auto logins = roles_.names([](const SourceRole& role) { return role.can_log_in && !role.excluded; });
  return check_source(run_, checks)
      .and_then([&] { return check_pause(run_, logins, checks); })
      .and_then([&] { return check_destination(run_, parse_int(*bytes).value_or(0), checks); })
      .and_then([&] { return check_compatibility(run_, locale_, checks); })
      .and_then([&] { return run_.options.offline ? Result<void>() : check_subscriber(run_, tables_.size(), checks); });
}

Outcome<void> Start::check() {
  Outcome<std::map<std::string, Secret>> passwords;
  if (!run_.options.role_passwords_file.empty()) passwords = read_role_passwords(run_.options.role_passwords_file);
  if (!passwords) return std::unexpected(passwords.error());
  if (auto connected = run_.connect_source(); !connected)
    return std::unexpected(
        as_failure(connected.error(), "the same command with the URL and password of the PostgreSQL server itself"));
  if (auto direct = check_not_a_pooler(run_); !direct) return direct;
  Checklist checks;
  if (auto ran = run_checks(std::move(*passwords), checks); !ran)
    return std::unexpected(
        as_failure(std::move(ran.error()).context("could not complete the checks"), "the same command"));
  return checks.report(run_.progress);
}

Result<void> Start::create_empty_database() {
  return create_record_and_roles(run_, roles_)
      .and_then([&] { return create_database(run_, locale_); })
      .and_then([&] { return warn_of_another_sort_order(run_); })
      .transform([&] { run_.progress.phase(fmt::format("created database {} and its roles", run_.record.app)); });
}

// The catalog is read before the dump, so that no DDL can escape both.
Result<void> Start::dump_and_restore(bool with_data) {
  const std::string directory = work_directory(run_.record), archive = directory + "/dump";
  const char* what = with_data ? "database" : "schema";
  // A parallel restore spends more time on scheduling small statements than it saves.
  const std::string jobs = fmt::format("--jobs={}", with_data ? run_.options.jobs : 1);
  return store_source_schema(run_)
      .and_then([&] { return os::make_private_folder(directory); })
      .and_then([&] { return programs_->dump(archive, with_data); })
      .and_then([&] {
        run_.progress.phase(fmt::format("dumped the {} with pg_dump {}", what, programs_->major()));
        return programs_->restore(archive, {jobs});
      })
      .and_then([&] { return os::remove_tree(directory); })
      .and_then([&] { return transfer_ownership(run_, roles_); })
      .and_then([&] { return copy_privileges_and_settings(run_, roles_); })
      .transform([&] { run_.progress.phase(fmt::format("restored the {}", what)); });
}

Result<void> Start::prepare_replication() {
  if (run_.options.keyless == "full") {
    auto keyless = read_keyless_tables(run_.source);
    if (!keyless) return std::unexpected(keyless.error());
    run_.record.replica_identities = std::move(*keyless);
  }
  const auto tables = create_empty_database()
                          .and_then([&] { return set_replica_identities(run_.source, run_.record, true); })
                          .and_then([&] { return dump_and_restore(false); })
                          .and_then([&] { return read_tables(run_.source); });
  if (!tables) return std::unexpected(tables.error());
  std::vector<std::string> large;
  for (const SourceTable& table : *tables) {
    if (table.published && table.bytes >= kBytesOfLargeTable) large.push_back(table.name);
  }
  return require_unchanged_schema(run_)
      .and_then([&] { return defer_indexes(run_, large); })
      .and_then([&] { return defer_constraints(run_); })
      .and_then([&] { return set_replica_identities(run_.target, run_.record, false); })
      .and_then([&] { return create_replication(run_, *tables); })
      .and_then([&] { return run_.enter(Phase::copying, register_application_sql(run_)); });
}

// A session that overrides read-only mode could have written during the dump.
Result<void> Start::verify_offline_copy() {
  const auto tables = run_.connect_source(run_.options.jobs).and_then([&] { return read_tables(run_.source); });
  if (!tables) return std::unexpected(tables.error());
  std::vector<KeyRange> ranges;
  for (const SourceTable& table : *tables) ranges.push_back({.table = &table});
  return require_equal(run_, ranges)
      .and_then([&] { return read_sequences(run_.source); })
      .and_then([&](std::vector<std::string> names) { return SequenceCopier(run_, std::move(names)).copy(); })
      .and_then([&] { return require_unchanged_schema(run_); })
      .transform([&] { run_.progress.phase("compared the contents"); });
}

Outcome<void> Start::copy_offline() {
  auto confirmed = run_.progress.confirm(fmt::format(
      "The source will become read-only now, and {} will accept writes only after the whole copy. Continue?",
      run_.record.app));
  if (!confirmed) return confirmed;
  if (auto created = create_empty_database(); !created)
    return std::unexpected(as_failure(created.error(), "the same command"));
  return switch_over(run_, kDataTimeout, [&] {
    return dump_and_restore(true)
        .and_then([&] { return analyze_database(run_); })
        .and_then([&] { return verify_offline_copy(); })
        .and_then([&] { return run_.save(register_application_sql(run_)); });
  });
}

Outcome<void> begin_import(ImportRun& run) {
  Start start(run);
  if (auto passed = start.check(); !passed || run.progress.dry_run()) return passed;
  run.progress.phase("passed the checks");
  auto done = run.options.offline ? start.copy_offline()
                                  : start.prepare_replication().transform_error(
                                        [](const Error& error) { return as_failure(error, "the same command"); });
  if (done || done.error().exit == Exit::partly) return done;
  return std::unexpected(abandon_import(run, done.error()));
}

}  // namespace

}  // namespace pgdba::ops::imports

namespace pgdba::ops {

Outcome<ImportStatus> import_start(Context& context, const ImportOptions& options) {
  std::string source;
  if (!options.source.empty()) {
    const auto address = imports::parse_source(options.source);
    if (!address) return std::unexpected(address.error());
    source = imports::connection_string(*address);
  }
  imports::ImportRun run(context, options);
  const auto continues = run.open(true).and_then([&] {
    return continue_or_begin(run, options.offline ? imports::Method::offline : imports::Method::online, source);
  });
  if (!continues) return std::unexpected(continues.error());
  if (!*continues) {
    if (auto begun = imports::begin_import(run); !begun) return std::unexpected(begun.error());
  } else if (context.progress.dry_run()) {
    context.progress.plan(fmt::format("would continue the import of {}\n", run.record.app));
  }
  if (context.progress.dry_run()) return ImportStatus();
  if (run.record.decided()) return complete_import(run);
  if (run.record.phase == imports::Phase::copying) {
    if (auto copied = complete_copy(run); !copied)
      return std::unexpected(as_failure(copied.error(), run.command("status")));
  }
  return status_of_record(run);
}

}  // namespace pgdba::ops
