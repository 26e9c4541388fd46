// The kept member's part in a rollback.
#include <fmt/format.h>

#include "backup/backup_settings.h"
#include "backup/role_passwords.h"
#include "base/text.h"
#include "net/password.h"
#include "os/durable.h"
#include "pg/config/config_files.h"
#include "pg/config/parameter_check.h"
#include "pg/server/programs.h"
#include "upgrade/libraries.h"
#include "upgrade/trial_server.h"

namespace pgdba::upgrade {

namespace {

constexpr uint64_t kRoomForWal = uint64_t{64} << 20;

// The content of saved_passwords_file().
struct SavedPasswords {
  std::string id;  // of the upgrade
  std::optional<std::string> statements{};
  std::optional<Column> warnings{};  // after the statements have run
};
BOOST_DESCRIBE_STRUCT(SavedPasswords, (), (id, statements, warnings))

std::string saved_passwords_file(const Job& job) {
  return job.layout.in_state("upgrade.passwords");
}

Result<void> write_saved_passwords(const Job& job, const SavedPasswords& saved) {
  return os::write_durably(saved_passwords_file(job), wire::format_json_value(wire::encode(saved)));
}

// The new version may have advanced the slots on the publishers, and the old data would skip those changes.
constexpr const char* kSubscriptionWarnings = R"(
  SELECT format('subscription %s in database %s is disabled after the rollback. If it has run since the upgrade, its tables lack those '
                'changes: truncate them and create it again. Otherwise, enable it', subname, datname)
  FROM pg_subscription JOIN pg_database d ON d.oid = subdbid)";
constexpr const char* kDisableSubscriptions = "UPDATE pg_subscription SET subenabled = false WHERE subenabled";

// Loads the libraries that the data needs. Returns warnings.
Result<Column> check_kept_databases(TrialServer& server, int major) {
  const auto column = [&](const std::string& sql, const std::string& database) {
    return server.query(sql, pg::own_session_settings(major), database).transform(first_column);
  };
  auto databases = column("SELECT datname FROM pg_database WHERE datallowconn AND datconnlimit <> -2", "template1");
  if (!databases) return databases;
  for (const std::string& database : *databases) {
    const auto loaded = column(kFunctionLibraries, database).and_then([&](const Column& statements) {
      return column(join(statements, ";") + "; SELECT 1", database);
    });
    if (!loaded) return std::unexpected(Error(loaded.error()).context("database " + database));
  }
  auto warnings = column(kSubscriptionWarnings, "template1");
  if (!warnings) return warnings;
  // These settings can be changed only after the rollback, so they do not prevent it.
  for (const char* setting : {"session_preload_libraries", "local_preload_libraries"}) {
    const auto statements = column(preloaded_libraries_query(setting), "template1");
    if (!statements)
      warnings->push_back(fmt::format("{} of the roles was not checked: {}", setting, statements.error().text));
    for (const std::string& error : server.errors_of(statements.value_or(Column()), pg::own_session_settings(major)))
      warnings->push_back("logins will fail: " + error);
  }
  return warnings;
}

// Without them, the other members could not log in after a change of these passwords.
Result<std::string> own_password_statements(const Job& job) {
  std::string sql;
  for (const pg::Login& role : {job.superuser, job.replication, job.rewind}) {
    if (role.password.empty()) continue;
    auto verifier = net::scram_verifier(role.password, role.user);
    if (!verifier) return verifier;
    sql += fmt::format(
        "UPDATE pg_authid SET rolpassword = {}, rolvaliduntil = CASE WHEN rolvaliduntil > now() THEN rolvaliduntil END "
        "WHERE rolname = {} AND rolpassword IS NOT NULL;",
        net::quote_literal(*verifier), net::quote_literal(role.user));
  }
  return sql;
}

Result<Column> start_kept_data(Job& job, const std::map<std::string, std::string>& wanted) {
  // G2: without this file, the trial would start a primary.
  if (!os::exists(job.layout.standby_signal()))
    return fail(Errc::conflict, job.layout.standby_signal() + " is missing");
  const auto install = pg::find_member_install(job.layout, job.inputs.configured_bin_dir);
  if (!install) return std::unexpected(install.error());
  net::Loop& loop = job.runner.loop();
  // The agent also omits the parameters that only the new version has.
  const auto parameters = net::run_blocking(
      loop, pg::check_parameters(loop, *install, job.layout.run_dir, wanted, loop.after(1min)), loop.after(2min));
  if (!parameters) return std::unexpected(parameters.error());
  const auto control =
      job.runner.run({install->program("pg_controldata"), job.layout.data_dir}, 1min, {{"LANGUAGE", ""}});
  if (!control) return std::unexpected(control.error());
  auto options = os::make_private_folder(job.scratch.path).and_then([&] {
    return write_member_settings(job, job.scratch.path + "/trial.conf", parameters->good);
  });
  if (!options) return std::unexpected(options.error());
  // A standby does not start with lower values than its primary had.
  for (const auto& [name, value] : backup::control_file_settings(*control))
    options->push_back(fmt::format("--{}={}", name, value));
  options->emplace_back("--hot_standby=on");
  TrialServer server(job, *install, job.layout.data_dir, job.superuser.user);
  return server.start(*options, job.inputs.access_rules)
      .and_then([&] { return check_kept_databases(server, install->major()); })
      .and_then([&](const Column& warnings) { return server.stop().transform([&] { return warnings; }); });
}

}  // namespace

Result<jobs::Warnings> rehearse_job(Job& job, const jobs::Rehearse& /*order*/) {
  if (auto room = job.check_room(kRoomForWal); !room) return std::unexpected(room.error());
  const auto as_primary = without_own_settings(job.inputs.new_parameters),
             as_replica = without_own_settings(job.inputs.new_replica_parameters);
  auto warnings = as_replica == as_primary ? Result<Column>() : start_kept_data(job, as_replica);
  if (warnings) warnings = start_kept_data(job, as_primary);
  if (warnings) return jobs::Warnings{*warnings};
  return fail(Errc::denied, fmt::format("PostgreSQL {} does not start with the kept data: {}",
                                        pg::data_dir_major(job.layout.data_dir), warnings.error().text));
}

Result<void> save_passwords_job(Job& job, const jobs::SavePasswords& order) {
  const auto statements = backup::read_password_statements(
      job, {job.superuser.user, job.replication.user, job.rewind.user, "pgdba_pooler", "pgdba_monitor"});
  if (!statements) return os::remove_durably(saved_passwords_file(job));
  return write_saved_passwords(job, {.id = order.id, .statements = *statements});
}

// The result replaces the statements, so that a repeated command cannot undo a later change of a password.
Result<jobs::Warnings> restore_passwords_job(Job& job, const jobs::RestorePasswords& order) {
  auto saved =
      os::read_file(saved_passwords_file(job)).and_then(wire::decode_text<SavedPasswords>).value_or(SavedPasswords());
  if (saved.id != order.id) saved = {};
  if (saved.warnings) return jobs::Warnings{*saved.warnings};
  const auto own_passwords = own_password_statements(job);
  if (!own_passwords) return std::unexpected(own_passwords.error());
  const SessionSettings settings = {
      {"log_statement", "none"}, {"log_min_error_statement", "panic"}, {"lock_timeout", "10s"}};
  const auto subscriptions = query(job, kSubscriptionWarnings, "template1");
  if (!subscriptions) return std::unexpected(subscriptions.error());
  const std::string passwords = saved.statements.value_or(*own_passwords + backup::kRevertedPasswordsQuery);
  auto warnings = query(job, fmt::format("{}; {}", kDisableSubscriptions, passwords), "template1", settings);
  if (!warnings) return std::unexpected(warnings.error());
  warnings->insert(warnings->end(), subscriptions->begin(), subscriptions->end());
  return write_saved_passwords(job, {.id = order.id, .warnings = *warnings}).transform([&] {
    return jobs::Warnings{*warnings};
  });
}

}  // namespace pgdba::upgrade
