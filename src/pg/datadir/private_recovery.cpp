#include "pg/datadir/private_recovery.h"

#include <fmt/format.h>

#include <algorithm>
#include <csignal>

#include "base/postgres_versions.h"
#include "base/text.h"
#include "base/units.h"
#include "net/log.h"
#include "pg/config/own_files.h"
#include "pg/datadir/job_steps.h"
#include "pg/server/log_tail.h"
#include "pg/server/processes.h"

namespace pgdba::pg {

namespace {

constexpr const char* kRecoveryTargets[] = {"recovery_target", "recovery_target_lsn", "recovery_target_name",
                                            "recovery_target_time", "recovery_target_xid"};

RecoverySettings recovery_defaults() {
  RecoverySettings out{{"restore_command", "exit 1"},         {"archive_cleanup_command", ""},
                       {"recovery_end_command", ""},          {"recovery_target_inclusive", "on"},
                       {"recovery_target_action", "promote"}, {"recovery_target_timeline", "latest"}};
  for (const char* target : kRecoveryTargets) out[target] = "";
  return out;
}

std::string setting_or_empty(const RecoverySettings& settings, const std::string& name) {
  const auto found = settings.find(name);
  return found == settings.end() ? "" : found->second;
}

bool has_recovery_target(const RecoverySettings& settings) {
  return std::ranges::any_of(kRecoveryTargets,
                             [&](const char* name) { return !setting_or_empty(settings, name).empty(); });
}

bool has_target_action(const RecoverySettings& settings, std::string_view action) {
  return has_recovery_target(settings) && iequals(setting_or_empty(settings, "recovery_target_action"), action);
}

Result<void> write_recovery_files(const Layout& layout, const FileInputs& inputs, const RecoverySettings& recovery) {
  std::string text = setting_line("include", layout.postgresql_conf());
  // PostgreSQL rejects an empty target that follows a nonempty one, so the defaults come first.
  for (const auto& [name, value] : recovery_defaults()) text += setting_line(name, value);
  if (const std::string command = setting_or_empty(inputs.recovery, "restore_command"); !command.empty())
    text += setting_line("restore_command", command);
  for (const auto& [name, value] : recovery) {
    if (name != "standby_mode" && !value.empty()) text += setting_line(name, value);
  }
  if (auto written = os::write_durably(layout.in_run("recovery.settings"), text); !written) return written;
  if (auto written = os::write_durably(layout.in_run("recovery.hba"), "local all all trust\n"); !written)
    return written;
  for (const std::string& path : {layout.standby_signal(), layout.in_data("recovery.signal"),
                                  layout.in_run(fmt::format(".s.PGSQL.{}.lock", inputs.port))}) {
    if (auto removed = os::remove_durably(path); !removed) return removed;
  }
  if (recovery.empty()) return {};
  // Without a target, standby mode would never end.
  const bool standby =
      has_recovery_target(recovery) && parse_bool(setting_or_empty(recovery, "standby_mode")).value_or(false);
  return os::write_durably(standby ? layout.standby_signal() : layout.in_data("recovery.signal"), "");
}

net::ProcessSpec private_server_process(const Server& server, const ControlData& control, bool hot_standby) {
  const Layout& layout = server.settings().layout;
  StartSettings settings = start_settings(server.inputs().parameters, control, {}, false);
  settings.values.insert({{"config_file", layout.in_run("recovery.settings")},
                          {"data_directory", layout.data_dir},
                          {"hba_file", layout.in_run("recovery.hba")},
                          {"external_pid_file", layout.in_run("recovery.pid")},
                          {"listen_addresses", ""},
                          {"unix_socket_directories", layout.run_dir},
                          {"hot_standby", hot_standby ? "on" : "off"},
                          {"recovery_min_apply_delay", "0"},
                          {"synchronous_standby_names", ""},
                          {"max_logical_replication_workers", "0"},
                          {"archive_command", ""},
                          {"logging_collector", "off"},
                          {"log_destination", "stderr"},
                          {"log_min_messages", "warning"},
                          {"lc_messages", "C"}});
  if (pg_has(server.install().major(), PgFeature::archive_library)) settings.values["archive_library"] = "";
  if (setting_or_empty(server.inputs().parameters, "archive_mode") == "always") settings.values["archive_mode"] = "on";
  net::ProcessSpec spec = jobs::job_process(
      layout, {server.install().program("postgres"), "-D", layout.data_dir, "-c", std::string(kRecoveryJob)});
  for (std::string& argument : settings.arguments()) spec.argv.push_back(std::move(argument));
  spec.env.emplace_back("NOTIFY_SOCKET", "");
  spec.parent_death_signal = SIGQUIT;
  spec.output = net::ProcessSpec::Output::append;
  spec.append_to = server.settings().log_file;
  return spec;
}

class PrivateRecovery {
 public:
  explicit PrivateRecovery(Server& server) : server_(server), layout_(server.settings().layout) {}

  // Returns true when the server has become a primary, and false when it has exited.
  Task<Result<bool>> run(RecoverySettings recovery, BootTime deadline) {
    if (auto started = co_await start(recovery, deadline); !started) co_return std::unexpected(started.error());
    while (server_.loop().now() < deadline) {
      const auto exited = co_await process_->wait(server_.loop().after(100ms));
      read_log();
      if (exited) co_return false;
      if (std::exchange(needs_higher_limits_, false)) {  // the next start takes them from pg_control
        (void)process_->signal(SIGINT);
        if (auto stopped = co_await process_->wait(deadline); !stopped) co_return std::unexpected(stopped.error());
        if (auto started = co_await start(recovery, deadline); !started) co_return std::unexpected(started.error());
        continue;
      }
      // The pg_control of a backup shows a primary until recovery has begun.
      const auto pid_file = read_postmaster_pid(layout_);
      if (!pid_file || pid_file->status != "ready") continue;
      const auto control = glance_at_control(layout_.data_dir);
      if (control && control->state == model::ControlState::in_production) co_return true;
    }
    co_return fail(Errc::timeout, "timed out waiting for the recovery of the backup");
  }

  Task<Result<void>> shut_down(BootTime deadline) {
    (void)process_->signal(SIGINT);
    const auto exited = co_await process_->wait(deadline);
    if (!exited) co_return std::unexpected(exited.error());
    read_log();
    if (!says_shut_down(layout_.data_dir)) co_return std::unexpected(failure());
    co_return Result<void>{};
  }

  [[nodiscard]] bool consistent() const { return consistent_; }
  [[nodiscard]] const std::string& fatal_message() const { return fatal_; }
  [[nodiscard]] Error failure() const {
    return {Errc::invalid, fmt::format("could not recover the backup: {}; see {}",
                                       fatal_.empty() ? "PostgreSQL exited" : fatal_, server_.settings().log_file)};
  }

 private:
  Task<Result<void>> start(RecoverySettings recovery, BootTime deadline) {
    const model::PgConfig at_rest;
    if (auto applied = co_await server_.apply(at_rest, deadline); !applied) co_return std::unexpected(applied.error());
    auto control = co_await read_control(server_.loop(), server_.install(), layout_.data_dir, deadline);
    if (!control) co_return std::unexpected(control.error());
    std::function<Result<void>()> write = [layout = layout_, inputs = server_.inputs(), recovery] {
      return write_recovery_files(layout, inputs, recovery);
    };
    if (auto written = co_await server_.on_files(write); !written) co_return written;
    log_offset_ = size_of(server_.settings().log_file);
    auto process = net::Process::start(server_.loop(),
                                       private_server_process(server_, *control, has_target_action(recovery, "pause")));
    if (!process) co_return std::unexpected(process.error());
    process_ = std::move(*process);
    co_return Result<void>{};
  }

  void read_log() {
    const Settings& settings = server_.settings();
    const int64_t size = size_of(settings.log_file);
    const std::string text = log_from(settings.log_file, size < log_offset_ ? 0 : log_offset_, 1 << 20);
    log_offset_ = size;
    consistent_ = consistent_ || text.find("consistent recovery state reached") != std::string::npos;
    if (std::string line = first_fatal_line(text); !line.empty()) fatal_ = std::move(line);
    needs_higher_limits_ = text.find("hot standby is not possible because of insufficient") != std::string::npos;
    if (text.find("pausing at the end of recovery") == std::string::npos) return;
    log::warning("pg",
                 "recovery is paused at its target; to continue the bootstrap, run: "
                 "psql -h '{}' -p {} -U {} -d {} -c 'SELECT pg_wal_replay_resume()'",
                 layout_.run_dir, server_.inputs().port, settings.superuser.user, settings.database);
  }

  Server& server_;
  Layout layout_;
  std::unique_ptr<net::Process> process_;
  int64_t log_offset_ = 0;
  bool consistent_ = false;
  bool needs_higher_limits_ = false;
  std::string fatal_;
};

}  // namespace

Result<RecoverySettings> take_restored_recovery_settings(const Layout& layout) {
  const auto automatic = os::read_data_file(layout.auto_conf());
  if (!automatic && automatic.error().code != Errc::not_found) return std::unexpected(automatic.error());
  // An included file may exist only on the source's host.
  const std::string main =
      with_includes(layout.postgresql_conf()).value_or(os::read_data_file(layout.postgresql_conf()).value_or(""));
  const std::string text = main + "\n" + automatic.value_or("");
  std::vector<std::string> lines = split(automatic.value_or(""), '\n');
  RecoverySettings out;
  for (const auto& setting : recovery_defaults()) {
    if (auto value = setting_in(text, setting.first)) out[setting.first] = std::move(*value);
    std::erase_if(lines, [&](const std::string& line) { return setting_in(line, setting.first).has_value(); });
  }
  if (auto written = os::write_durably(layout.auto_conf(), join(lines, "\n")); !written)
    return std::unexpected(written.error());
  if (os::target_exists(layout.in_data("recovery.signal"))) {
    out.try_emplace("recovery_target_timeline", "latest");
  } else if (!os::target_exists(layout.standby_signal())) {
    out.clear();
  }
  return out;
}

RecoverySettings merge_recovery_settings(RecoverySettings configured, RecoverySettings restored) {
  if (has_recovery_target(configured)) {
    for (const char* target : kRecoveryTargets) restored.erase(target);
  }
  configured.merge(restored);
  return configured;
}

Task<Result<void>> recover_to_primary(Server& server, RecoverySettings recovery, BootTime deadline) {
  PrivateRecovery postgres(server);
  const auto promoted = co_await postgres.run(recovery, deadline);
  if (!promoted) co_return std::unexpected(promoted.error());
  if (!*promoted && postgres.fatal_message().empty() && has_target_action(recovery, "shutdown"))
    co_return fail(Errc::invalid, "PostgreSQL shut down at the recovery target; set recovery_target_action to promote");
  if (!*promoted) co_return std::unexpected(postgres.failure());
  const auto reset = co_await reset_superuser_password(server, deadline);
  auto stopped = co_await postgres.shut_down(deadline);
  if (reset) co_return stopped;
  co_return fail(Errc::invalid, fmt::format("{}; postgresql.authentication.superuser and postgresql.database must name "
                                            "a superuser and a database of the backup",
                                            reset.error().text));
}

Task<Result<void>> replay_archive(Server& server, BootTime deadline) {
  PrivateRecovery postgres(server);
  // With a target that it cannot reach, PostgreSQL exits at the end of the archive instead of promoting.
  RecoverySettings recovery;
  recovery["recovery_target_lsn"] = "FFFFFFFF/FFFFFFFF";
  const auto promoted = co_await postgres.run(recovery, deadline);
  if (!promoted) co_return std::unexpected(promoted.error());
  const bool at_end = postgres.fatal_message().find("recovery ended before configured") != std::string::npos;
  if (*promoted || !at_end) co_return std::unexpected(postgres.failure());
  if (postgres.consistent()) co_return Result<void>{};
  co_return fail(Errc::invalid, "WAL of the backup is missing; check postgresql.recovery_conf.restore_command");
}

}  // namespace pgdba::pg
