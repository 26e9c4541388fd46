#include "backup/private_server.h"

#include <fmt/format.h>

#include <algorithm>
#include <csignal>

#include "backup/backup_settings.h"
#include "base/postgres_versions.h"
#include "base/text.h"
#include "os/files.h"
#include "pg/config/own_files.h"
#include "pg/conninfo.h"
#include "pg/layout.h"
#include "pg/server/install.h"

namespace pgdba::backup {

namespace {

constexpr uint16_t kPort = 5432;  // only a part of its socket's name
constexpr int64_t kLeastOrigins = 1000;

net::PgTarget private_target(const std::string& socket_dir, const std::string& user, const std::string& database,
                             int major) {
  net::PgTarget target;
  target.host = socket_dir;
  target.port = kPort;
  target.user = user;
  target.dbname = database;
  target.settings = pg::own_session_settings(major);
  target.application_name = "pgdba_backup";
  target.sslmode = "disable";
  return target;
}

Task<Result<net::ExitStatus>> wait_for(net::Process& process, BootTime deadline) {
  co_return co_await process.wait(deadline);
}

// PostgreSQL's log lines that explain why it exited, excluding the output of restore_command.
std::string fatal_lines(const std::string& log) {
  std::string out;
  for (const std::string& line : split(log, '\n')) {
    for (std::string_view word : {"FATAL: ", "PANIC: "}) {
      const size_t at = line.find(word);
      const bool of_our_question = line.find("the database system is") != std::string::npos;
      if (at != std::string::npos && !of_our_question)
        out += (out.empty() ? "" : "; ") + std::string(trim(std::string_view(line).substr(at + word.size())));
    }
  }
  return out.empty() ? problem_in(log) : out;
}

}  // namespace

PrivateServer::PrivateServer(Runner& runner, std::string bin_dir, std::string data_dir, std::string socket_dir,
                             std::string superuser)
    : runner_(runner),
      bin_dir_(std::move(bin_dir)),
      data_dir_(std::move(data_dir)),
      socket_dir_(std::move(socket_dir)),
      superuser_(std::move(superuser)) {}

PrivateServer::~PrivateServer() {
  if (process_) (void)stop();
  (void)os::remove_tree(socket_dir_);
}

std::vector<std::string> PrivateServer::command(const Settings& more) const {
  std::vector<std::string> out = {program("postgres"), "-D", data_dir_};
  // On the command line they win over what came with the data.
  Settings settings = {
      {"config_file", socket_dir_ + "/conf"},
      {"data_directory", data_dir_},
      {"hba_file", socket_dir_ + "/hba"},
      {"ident_file", socket_dir_ + "/ident"},
      {"external_pid_file", ""},
      {"listen_addresses", ""},
      {"unix_socket_directories", socket_dir_},
      {"port", std::to_string(kPort)},
      {"hot_standby", "off"},  // no client connects during recovery, so its settings can be lower than the primary's
      {"archive_mode", "off"},
      {"recovery_target_action", "promote"},
      {"primary_conninfo", ""},
      {"synchronous_standby_names", ""},
      {"shared_preload_libraries", ""},
      {"ssl", "off"},
      {"logging_collector", "off"},
      {"log_destination", "stderr"},
      {"log_line_prefix", "%m [%p] %e "},
      {"log_statement", "none"},
      {"log_min_messages", "warning"},
      {"log_error_verbosity", "default"},
      {"lc_messages", "C"},
      {"log_timezone", "UTC"},
      {"timezone", "UTC"},
      {"max_logical_replication_workers", "0"},  // a subscription would take rows away from the real cluster
      {"autovacuum", "off"},
      {"fsync", "off"}};
  settings.insert(settings.end(), more.begin(), more.end());
  for (const auto& [name, value] : settings) {
    out.emplace_back("-c");
    out.push_back(fmt::format("{}={}", name, value));
  }
  return out;
}

Result<void> PrivateServer::launch(const Settings& more) {
  if (auto made = os::make_private_folder(socket_dir_); !made) return made;
  if (auto written = os::write_atomic(socket_dir_ + "/hba", "local all all trust\n"); !written) return written;
  if (auto written = os::write_atomic(socket_dir_ + "/ident", ""); !written) return written;
  const auto control = runner_.run({program("pg_controldata"), data_dir_}, kQuestion, {{"LANGUAGE", ""}});
  if (!control) return std::unexpected(control.error());
  const pg::Layout layout = pg::Layout::beside(data_dir_);
  const std::string configuration =
      pg::with_includes(layout.postgresql_conf()).value_or(os::read_file(layout.postgresql_conf()).value_or(""));
  const Preloaded preloaded =
      preloaded_libraries(configuration + "\n" + os::read_file(layout.auto_conf()).value_or(""), more_libraries_);
  if (auto written = os::write_atomic(socket_dir_ + "/conf", preloaded.settings); !written) return written;
  has_libraries_ = !preloaded.libraries.empty();
  Settings settings = control_file_settings(*control);
  // Recovery needs an entry for each replication origin, and subscriptions may have been added after the backup.
  const std::string origins = pg_has(pg::data_dir_major(data_dir_), PgFeature::max_active_replication_origins)
                                  ? "max_active_replication_origins"
                                  : "max_replication_slots";
  const int64_t configured = parse_int(pg::setting_in(configuration, origins).value_or("")).value_or(0);
  settings.emplace_back(origins, std::to_string(std::max(configured, kLeastOrigins)));
  settings.insert(settings.end(), more.begin(), more.end());
  // A hot standby needs as many worker slots as its primary had, so the libraries' workers could not be kept out.
  const bool hot_standby = std::ranges::count(more, Settings::value_type("hot_standby", "on")) > 0;
  if (preloaded.libraries.empty() || hot_standby) return spawn(settings);
  // Also if the libraries are left out: pg_control records the value, and a standby cannot start with a lower one.
  settings.emplace_back("max_worker_processes", "0");
  Settings with_libraries = settings;
  with_libraries.emplace_back("shared_preload_libraries", preloaded.libraries);
  auto spawned = spawn(with_libraries);
  if (spawned || spawned.error().code == Errc::timeout) return spawned;
  preload_error_ = spawned.error().text;
  return spawn(settings);
}

Result<void> PrivateServer::spawn(const Settings& settings) {
  net::forget_libpq_environment();
  net::ProcessSpec spec;
  spec.argv = command(settings);
  spec.cwd = data_dir_;
  spec.capture_bytes = 4 * 1024 * 1024;
  spec.parent_death_signal = SIGQUIT;  // an immediate shutdown: the directory is thrown away or recovered again
  spec.umask = 077;
  {
    const os::ActAsCaller caller;
    if (runner_.identity().dropped) {
      auto user = net::find_user(runner_.identity().user);
      if (!user) return std::unexpected(user.error());
      spec.run_as = std::move(*user);
    }
    auto started = net::Process::start(runner_.loop(), std::move(spec));
    if (!started) return std::unexpected(std::move(started.error()).context(program("postgres")));
    process_ = std::move(*started);
  }
  // The postmaster loads its libraries and allocates shared memory before it creates the socket.
  net::Loop& loop = runner_.loop();
  const std::string socket = fmt::format("{}/.s.PGSQL.{}", socket_dir_, kPort);
  for (const BootTime deadline = loop.after(kQuestion); !os::exists(socket);) {
    if (net::run_blocking(loop, wait_for(*process_, loop.after(10ms)), loop.after(2s))) {
      // A short recovery may have ended, and removed the socket, between two polls.
      if (process_->output().find("listening on Unix socket") != std::string::npos) break;
      return fail(Errc::invalid, "could not start PostgreSQL: " + fatal_lines(process_->output()));
    }
    if (loop.now() >= deadline) return fail(Errc::timeout, "PostgreSQL did not create its socket in time");
  }
  launched_ = true;
  return {};
}

Result<void> PrivateServer::start(Duration timeout) {
  return launch({}).and_then([&] { return wait_ready(runner_.loop().after(timeout)); });
}

Result<void> PrivateServer::replay(Settings settings, const std::function<bool()>& stalled) {
  settings.insert(settings.end(), {{"recovery_target_action", "shutdown"}, {"recovery_min_apply_delay", "0"}});
  if (auto launched = launch(settings); !launched) return launched;
  net::Loop& loop = runner_.loop();
  while (!stalled()) {
    const auto ended = net::run_blocking(loop, wait_for(*process_, loop.after(200ms)), loop.after(2s));
    const std::string& log = process_->output();
    if (ended && ended->success() && log.find("shutdown at recovery target") != std::string::npos) return {};
    // A failed WAL receiver is restarted indefinitely. One that is terminated on request has finished its work.
    const std::string fatal = fatal_lines(log);
    const bool failed =
        log.find("FATAL: ") != std::string::npos && fatal.find("administrator command") == std::string::npos;
    if (ended || failed) return fail(Errc::invalid, "PostgreSQL could not follow the leader: " + fatal);
  }
  return fail(Errc::timeout, "PostgreSQL made no progress in following the leader: " + problem_in(process_->output()));
}

Result<void> PrivateServer::wait_ready(BootTime deadline) {
  for (;;) {
    auto rows = ask("SELECT 1", 2s);
    // PostgreSQL takes a WAL file that cannot be fetched for the end of the archive.
    const size_t unread = rows ? process_->output().find("ERROR: [") : std::string::npos;
    if (unread != std::string::npos) {
      const auto last = last_transaction();
      return fail(Errc::invalid,
                  fmt::format("the WAL can only be read until {}: {}", last ? format_utc(*last) : "the backup's end",
                              problem_in(process_->output().substr(unread, 600))));
    }
    if (rows) return {};
    // The database was dropped, is being dropped or does not accept connections.
    if (database_ == "postgres" && rows.error().text.find("database \"postgres\"") != std::string::npos) {
      database_ = "template1";
      continue;
    }
    // Recovery has ended, so waiting does not change a refusal.
    if (rows.error().code != Errc::unavailable && rows.error().code != Errc::timeout)
      return fail(Errc::invalid, "could not connect to the restored server: " + rows.error().text);
    auto ended =
        net::run_blocking(runner_.loop(), wait_for(*process_, runner_.loop().after(50ms)), runner_.loop().after(2s));
    if (ended)
      return fail(Errc::invalid, "PostgreSQL could not finish the recovery: " + fatal_lines(process_->output()));
    if (runner_.loop().now() >= deadline)
      return fail(Errc::timeout, "the recovery took too long: " + rows.error().text);
  }
}

Result<net::Rows> PrivateServer::ask(const std::string& sql, Duration timeout) {
  return runner_.ask(private_target(socket_dir_, superuser_, database_, pg::data_dir_major(data_dir_)), sql, timeout);
}

Result<void> PrivateServer::stop() {
  if (!process_) return {};
  {
    const os::ActAsCaller caller;
    (void)process_->signal(SIGINT);
  }
  const BootTime deadline = runner_.loop().after(5min);
  auto ended = net::run_blocking(runner_.loop(), wait_for(*process_, deadline), deadline + 1s);
  const std::string log = process_->output();
  {
    const os::ActAsCaller caller;  // a process that does not exit is killed
    process_.reset();
  }
  if (!ended) return std::unexpected(std::move(ended.error()).context("while stopping PostgreSQL"));
  if (!ended->success())
    return fail(Errc::invalid, fmt::format("PostgreSQL {}: {}", ended->describe(), fatal_lines(log)));
  return {};
}

std::optional<WallTime> PrivateServer::last_transaction() const {
  if (!process_) return {};
  constexpr std::string_view kWords = "last completed transaction was at log time ";
  const std::string& log = process_->output();
  const size_t at = log.rfind(kWords);
  if (at == std::string::npos) return {};
  return parse_utc(trim(std::string_view(log).substr(at + kWords.size(), log.find('\n', at) - at - kWords.size())));
}

Result<void> make_ownerless(const std::string& data_dir) {
  const pg::Layout layout = pg::Layout::beside(data_dir);
  for (const std::string& path :
       {layout.standby_signal(), layout.novote_mark(), layout.initdb_mark(), layout.timelines_file(),
        layout.in_data("patroni.dynamic.json"), layout.hba_conf(), layout.in_data("pg_hba.base.conf")}) {
    if (auto removed = os::remove_tree(path); !removed) return removed;
  }
  if (auto base = os::read_file(layout.base_conf())) {
    if (auto written = os::write_atomic(layout.postgresql_conf(), *base); !written) return written;
    if (auto removed = os::remove_tree(layout.base_conf()); !removed) return removed;
  }
  auto text = os::read_file(layout.auto_conf());
  if (!text) return std::unexpected(text.error());
  std::string kept;
  for (const std::string& line : split(*text, '\n')) {
    const std::string name = lower(trim(line).substr(0, trim(line).find_first_of(" \t=")));
    const bool of_recovery = name.starts_with("recovery_target") || name.starts_with("archive_") ||
                             name == "restore_command" || line.find("pgBackRest") != std::string::npos;
    if (!line.empty() && !of_recovery) kept += line + "\n";
  }
  return os::write_atomic(layout.auto_conf(), kept);
}

}  // namespace pgdba::backup
