// The kept member's part in a rollback.
#include <fmt/format.h>

#include "backup/backup_settings.h"
#include "backup/role_passwords.h"
#include "os/durable.h"
#include "pg/config/config_files.h"
#include "pg/server/programs.h"
#include "upgrade/trial_server.h"

namespace pgdba::upgrade {

namespace {

std::string saved_passwords_file(const Job& job) {
  return job.layout.in_state("upgrade.passwords");
}

Result<void> start_kept_data(Job& job) {
  // G2: without this file, the trial would start a primary.
  if (!os::exists(job.layout.standby_signal()))
    return fail(Errc::conflict, job.layout.standby_signal() + " is missing");
  const auto install = pg::find_member_install(job.layout, job.order.text("configured_bin_dir"));
  if (!install) return tl::unexpected(install.error());
  net::Loop& loop = job.runner.loop();
  // The agent also omits the parameters that only the new version has.
  const auto parameters = net::run_blocking(
      loop, pg::check_parameters(loop, *install, job.layout.run_dir, new_parameters(job), loop.after(1min)),
      loop.after(2min));
  if (!parameters) return tl::unexpected(parameters.error());
  const auto control =
      job.runner.run({install->program("pg_controldata"), job.layout.data_dir}, 1min, {{"LANGUAGE", ""}});
  if (!control) return tl::unexpected(control.error());
  auto options = os::make_private_folder(job.scratch.path).and_then([&] {
    return write_member_settings(job, job.scratch.path + "/trial.conf", parameters->good);
  });
  if (!options) return tl::unexpected(options.error());
  // A standby does not start with lower values than its primary had.
  for (const auto& [name, value] : backup::control_file_settings(*control))
    options->push_back(fmt::format("--{}={}", name, value));
  options->emplace_back("--hot_standby=on");
  TrialServer server(job, *install, job.layout.data_dir, job.login("superuser").user);
  auto done = server.start(*options, job.order.text("access_rules"));
  if (done)
    done = server.query("SELECT count(*) FROM pg_database", pg::own_session_settings(install->major()))
               .map([](const net::Rows&) {});
  return done.and_then([&] { return server.stop(); });
}

}  // namespace

Answer rehearse_job(Job& job) {
  return backup::answer_of(start_kept_data(job)).map_error([&](const Error& error) {
    return Error{Errc::denied, fmt::format("PostgreSQL {} does not start with the kept data: {}",
                                           pg::data_dir_major(job.layout.data_dir), error.text)};
  });
}

Answer save_passwords_job(Job& job) {
  const auto statements =
      backup::read_password_statements(job, {job.login("superuser").user, job.login("replication").user,
                                             job.login("rewind").user, "pgdba_pooler", "pgdba_monitor"});
  if (!statements) return backup::answer_of(os::remove_durably(saved_passwords_file(job)));
  const wire::JsonValue saved = wire::JsonValue().set("id", job.order.text("id")).set("statements", *statements);
  return backup::answer_of(os::write_durably(saved_passwords_file(job), wire::format_json_value(saved)));
}

// The result replaces the statements, so that a repeated command cannot undo a later change of a password.
Answer restore_passwords_job(Job& job) {
  wire::JsonValue saved = os::read_file(saved_passwords_file(job)).and_then(wire::parse_json_value).value_or(nullptr);
  if (saved.text("id") != job.order.text("id")) saved = nullptr;
  if (!saved["warnings"].is_null()) return wire::JsonValue().set("warnings", saved["warnings"]);
  const auto warnings =
      query(job, saved.text("statements", backup::kRevertedPasswordsQuery), "template1",
            {{"log_statement", "none"}, {"log_min_error_statement", "panic"}, {"lock_timeout", "10s"}});
  if (!warnings) return tl::unexpected(warnings.error());
  wire::JsonValue result = warnings_json(*warnings);
  result.set("id", job.order.text("id"));
  return os::write_durably(saved_passwords_file(job), wire::format_json_value(result)).map([&] { return result; });
}

}  // namespace pgdba::upgrade
