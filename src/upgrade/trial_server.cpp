#include "upgrade/trial_server.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <csignal>
#include <filesystem>
#include <set>

#include "base/postgres_versions.h"
#include "base/text.h"
#include "os/process.h"
#include "pg/config/own_files.h"
#include "pg/config/own_settings.h"
#include "pg/config/trial_start.h"
#include "pg/server/processes.h"
#include "upgrade/workspace.h"

namespace pgdba::upgrade {

namespace {

constexpr uint16_t kTrialPort = 5432;  // only names the socket
constexpr Duration kTrialStall = 60s;

Task<Result<net::ExitStatus>> await_exit(net::Process& process, BootTime deadline) {
  co_return co_await process.wait(deadline);
}

// The title of the startup process names the WAL segment that it replays.
std::string startup_title(const std::string& data_dir) {
  for (const pid_t pid : pg::processes_in(data_dir)) {
    std::string title = os::read_prefix(fmt::format("/proc/{}/cmdline", pid), 256);
    if (title.find(" startup") != std::string::npos) return title;
  }
  return {};
}

// The first line of the trial's pg_hba.conf is its own.
std::optional<std::string> rule_named_by(const std::string& context, const std::string& access_rules) {
  const std::vector<std::string> words = split(context, ' '), rules = split(access_rules, '\n');
  const int64_t index = words.size() > 1 ? parse_int(words[1]).value_or(0) - 2 : -1;
  if (index < 0 || index >= std::ssize(rules)) return std::nullopt;
  return fmt::format("in the pg_hba rule \"{}\"", trim(rules[static_cast<size_t>(index)]));
}

std::string startup_errors(const std::string& log, const std::string& hba_file, const std::string& access_rules,
                           StartFault& fault) {
  constexpr std::array<std::string_view, 7> kRoutine = {"starting PostgreSQL",  "listening on",     "database system",
                                                        "contains errors",      "aborting startup", "could not load /",
                                                        "could not load pg_hba"};
  std::vector<std::string> errors;
  for (const std::string& line : split(log, '\n')) {
    const size_t colon = line.find(":  ");
    const std::string text(trim(colon == std::string::npos ? line : line.substr(colon + 3)));
    const auto contained = [&](std::string_view part) { return text.find(part) != std::string::npos; };
    if (text.empty() || std::ranges::any_of(kRoutine, contained)) continue;
    const auto rule = contained(hba_file) ? rule_named_by(text, access_rules) : std::nullopt;
    if (rule) fault.in_access_rule = true;
    errors.push_back(rule.value_or(text));
  }
  return join(errors, "; ").substr(0, 2000);
}

}  // namespace

TrialServer::TrialServer(Job& job, pg::Install install, std::string data_dir, std::string superuser)
    : job_(job),
      install_(std::move(install)),
      data_dir_(std::move(data_dir)),
      superuser_(std::move(superuser)),
      socket_dir_(job.layout.in_run("u")),
      hba_file_(job.layout.in_run("u.hba")) {}

TrialServer::~TrialServer() {
  (void)stop();
  if (!lock_) return;
  (void)os::remove_tree(socket_dir_);
  (void)os::remove_tree(hba_file_);
}

Result<void> TrialServer::start(const std::vector<std::string>& options, const std::string& access_rules) {
  fault_ = {};
  if (!lock_) {
    auto lock = os::FileLock::take(job_.layout.in_run("u.lock"), 2min);
    if (!lock) return fail(Errc::conflict, "another trial start is in progress");
    lock_ = std::move(*lock);
  }
  const Workspace work(job_.layout);
  auto prepared = work.stop_processes();  // those of a job that was killed
  if (prepared) prepared = check_log_directory(options);
  if (prepared) prepared = os::make_private_folder(socket_dir_);
  if (prepared) prepared = os::write_atomic(hba_file_, "local all all trust\n" + access_rules, 0600, false);
  if (!prepared) return prepared;
  net::ProcessSpec spec;
  spec.argv = {install_.program("postgres"), "-D", data_dir_};
  spec.argv.insert(spec.argv.end(), options.begin(), options.end());
  spec.argv.insert(
      spec.argv.end(),
      {"--data_directory=" + data_dir_, "--hba_file=" + hba_file_,
       "--listen_addresses=", "--unix_socket_directories=" + socket_dir_, fmt::format("--port={}", kTrialPort),
       "--external_pid_file=" + socket_dir_ + "/pid",
       "--archive_command=", "--archive_cleanup_command=", "--restore_command=", "--recovery_min_apply_delay=0",
       "--primary_conninfo=", "--synchronous_standby_names=", "--max_logical_replication_workers=0",
       // The messages are read from its output.
       "--logging_collector=off", "--log_destination=stderr", "--log_line_prefix=", "--log_min_messages=warning",
       "--log_error_verbosity=default", "--lc_messages=C", "--update_process_title=on"});
  if (pg_has(install_.major(), PgFeature::archive_library)) spec.argv.emplace_back("--archive_library=");
  spec.env = {{kProcessMarker, work.root}};
  spec.cwd = data_dir_;
  spec.parent_death_signal = SIGQUIT;
  auto started = net::Process::start(job_.runner.loop(), std::move(spec));
  if (!started) return std::unexpected(std::move(started.error()).context(install_.program("postgres")));
  process_ = std::move(*started);
  auto ready = wait_ready(access_rules);
  if (!ready) (void)stop();
  return ready;
}

std::string TrialServer::configured_value(const std::vector<std::string>& options, const std::string& name) {
  std::vector<std::string> argv = {install_.program("postgres"), "-C", name, "-D", data_dir_};
  argv.insert(argv.end(), options.begin(), options.end());
  const std::vector<std::string> lines = split(trim(job_.runner.run(std::move(argv), 1min).value_or("")), '\n');
  return lines.empty() ? "" : lines.back();
}

// The trial itself runs without the logging collector.
Result<void> TrialServer::check_log_directory(const std::vector<std::string>& options) {
  if (configured_value(options, "logging_collector") != "on") return {};
  const auto fault = pg::find_directory_fault(
      job_.layout, {{"logging_collector", "on"}, {"log_directory", configured_value(options, "log_directory")}});
  if (!fault) return {};
  fault_.setting = fault->setting;
  return fail(Errc::invalid, fmt::format("{} (parameter \"{}\")", fault->cause, fault->setting));
}

bool TrialServer::has_exited(Duration timeout) {
  net::Loop& loop = job_.runner.loop();
  return net::run_blocking(loop, await_exit(*process_, loop.after(timeout)), loop.after(timeout + 2s)).has_value();
}

Result<void> TrialServer::wait_ready(const std::string& access_rules) {
  const net::Loop& loop = job_.runner.loop();
  std::string title;
  for (BootTime deadline = loop.after(kTrialStall), next_poll = loop.after(1s); !has_exited(10ms);) {
    const auto file = pg::read_postmaster_pid(pg::Layout::beside(data_dir_));
    if (file && file->pid == process_->pid() && file->status == "ready") return {};
    if (loop.now() < next_poll) continue;
    next_poll = loop.after(1s);
    if (std::exchange(title, startup_title(os::real_path(data_dir_))) != title) deadline = loop.after(kTrialStall);
    if (loop.now() > deadline)
      return fail(Errc::timeout, "its startup makes no progress: " +
                                     startup_errors(process_->output(), hba_file_, access_rules, fault_));
  }
  const std::string errors = startup_errors(process_->output(), hba_file_, access_rules, fault_);
  return fail(Errc::invalid,
              errors.empty() ? "postgres " + process_->status().value_or(net::ExitStatus()).describe() : errors);
}

Result<void> TrialServer::stop() {
  if (!process_) return {};
  (void)process_->signal(SIGINT);
  const bool stopped = has_exited(5min);
  process_.reset();
  // `pg_ctl restart` would repeat the options of the trial.
  (void)os::remove_tree(data_dir_ + "/postmaster.opts");
  if (!stopped) return fail(Errc::timeout, "the trial server did not shut down");
  return {};
}

Result<net::Rows> TrialServer::query(const std::string& sql, const SessionSettings& settings,
                                     const std::string& database) {
  net::PgTarget target = pg::target_for({socket_dir_, kTrialPort}, {superuser_, {}, {}}, database, "pgdba_upgrade");
  target.sslmode = "disable";
  target.settings = settings;
  return job_.runner.ask(std::move(target), sql, 5min);
}

Column TrialServer::errors_of(const Column& statements, const SessionSettings& settings) {
  Column errors;
  for (const std::string& statement : std::set(statements.begin(), statements.end())) {
    if (const auto done = query(statement, settings); !done)
      errors.push_back(done.error().text.substr(0, done.error().text.find(" CONTEXT:")));
  }
  return errors;
}

std::vector<std::string> TrialServer::client_options() const {
  return {"--host=" + socket_dir_, fmt::format("--port={}", kTrialPort), "--username=" + superuser_};
}

jobs::Parameters without_own_settings(jobs::Parameters parameters) {
  std::erase_if(parameters, [](const auto& parameter) { return pg::is_own_setting(parameter.first); });
  return parameters;
}

std::string base_configuration(const pg::Layout& layout) {
  const auto included = pg::setting_in(os::read_file(layout.postgresql_conf()).value_or(""), "include");
  return std::filesystem::path(layout.data_dir) / included.value_or(layout.base_conf());
}

Result<std::vector<std::string>> write_member_settings(const Job& job, const std::string& path,
                                                       const std::map<std::string, std::string>& parameters) {
  std::string text = pg::setting_line("include_if_exists", base_configuration(job.layout));
  for (const auto& [name, value] : parameters) text += pg::setting_line(name, value);
  return os::write_atomic(path, text, 0600, false).transform([&] {
    return std::vector<std::string>{"--config_file=" + path, "--ident_file=" + job.layout.ident_conf()};
  });
}

}  // namespace pgdba::upgrade
