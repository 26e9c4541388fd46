#include "pg/server/server.h"

#include <fmt/format.h>
#include <signal.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>

#include "base/postgres_versions.h"
#include "base/text.h"
#include "net/log.h"
#include "os/durable.h"
#include "pg/archive/archive_gap.h"
#include "pg/archive/archive_queue.h"
#include "pg/config/debian_cluster.h"
#include "pg/config/ident.h"
#include "pg/datadir/control.h"
#include "pg/datadir/marks.h"
#include "pg/datadir/newcomer.h"
#include "pg/server/log_tail.h"
#include "pg/server/processes.h"
#include "pg/server/programs.h"
#include "pg/wal/fork_segment.h"
#include "pg/wal/history.h"
#include "pg/wal/probe_file.h"
#include "pg/wal/wal_end.h"
#include "wire/archive_settings.h"

namespace pgdba::pg {

namespace {

// It reacts within 50 ms; then somebody has stopped it.
constexpr Duration kGuardianPatience = 200ms;
constexpr Duration kArchiverAlone = 500ms;  // after a clean stop

// Ends a guardian that waits for `go`, should the start be cancelled half-way: it would wait as long as we live.
class Abandon {
 public:
  explicit Abandon(Guard& guard) : guard_(&guard) {}
  ~Abandon() {
    if (guard_ != nullptr) guard_->kill();
  }
  Abandon(const Abandon&) = delete;
  Abandon& operator=(const Abandon&) = delete;
  void dismiss() { guard_ = nullptr; }

 private:
  Guard* guard_;
};

Result<void> put_standby_signal(const Layout& layout) {
  if (os::target_exists(layout.standby_signal())) return {};
  return os::write_durably(layout.standby_signal(), "");
}

// A guardian that has proved the end (or refused) is about to exit: nothing is below it any more.
bool guards(const GuardStatus& status) {
  return status.alive && status.state != GuardStatus::State::all_dead && status.state != GuardStatus::State::refused;
}

bool waiting_for_go(const GuardStatus& status) {
  return status.state == GuardStatus::State::launching || status.state == GuardStatus::State::ready;
}

}  // namespace

Server::Server(net::Loop& loop, Settings settings, Guard& guard)
    : loop_(loop), settings_(std::move(settings)), guard_(guard) {}
Server::~Server() = default;

Result<void> Server::prepare() {
  if (auto made = pg::prepare(settings_.layout); !made) return made;
  auto found = find_member_install(settings_.layout, settings_.bin_dir);
  if (!found) return std::unexpected(found.error());
  if (const std::string warning = unknown_pg_version_warning(found->major()); !warning.empty())
    log::warning("postgres", "{}", warning);
  install_ = *found;
  return {};
}

net::PgTarget Server::local_target(std::string application_name) const {
  const LocalAddress at = local_address(settings_.layout, inputs_.port);
  net::PgTarget target = target_for({at.host, at.port}, settings_.superuser, settings_.database,
                                    std::move(application_name));
  if (uses_agent_role_) target.user = kAgentRole;
  if (uses_other_database()) target.dbname = other_database_;
  target.sslmode = "disable";  // a unix socket
  target.settings = own_session_settings(install_.major());
  return target;
}

net::PgTarget Server::probe_target() const {
  net::PgTarget target = local_target("pgdba_probe");
  for (auto& [name, value] : target.settings) {
    if (name == "synchronous_commit") value = "on";
  }
  return target;
}

namespace {

Task<void> open_session(std::shared_ptr<net::PgConnection> session, net::PgTarget target, BootTime deadline) {
  (void)co_await session->connect(std::move(target), deadline);
}

}  // namespace

void Server::open_probe_session() {
  probe_session_ = std::make_shared<net::PgConnection>(loop_);
  loop_.spawn(open_session(probe_session_, probe_target(), loop_.after(2s)), "probe session");
}

std::shared_ptr<net::PgConnection> Server::take_probe_session() {
  std::shared_ptr<net::PgConnection> session = std::move(probe_session_);
  probe_session_.reset();
  return session && session->is_open() ? session : nullptr;
}

Task<Result<void>> Server::connected(BootTime deadline) {
  if (db_ && db_->is_open()) co_return Result<void>{};
  db_ = std::make_unique<net::PgConnection>(loop_);
  auto open = co_await connect(*db_, local_target("pgdba"), deadline);
  db_in_other_database_ = uses_other_database();
  if (open && db_->parameter("in_hot_standby") == "on") co_await rehearse_promotion(deadline);
  co_return open;
}

Task<Result<net::Rows>> Server::query(std::string sql, std::vector<std::optional<std::string>> parameters,
                                      BootTime deadline) {
  auto ready = co_await connected(deadline);
  if (!ready) co_return std::unexpected(ready.error());
  auto rows = co_await db_->query(std::move(sql), std::move(parameters), deadline);
  if (db_in_other_database_) db_.reset();
  co_return rows;
}

Task<Result<void>> Server::on_files(std::function<Result<void>()> work) {
  std::function<Result<void>()> alone = [work = std::move(work), turn = file_work_] {
    std::lock_guard<std::mutex> lock(*turn);
    return work();
  };
  co_return co_await loop_.offload(alone);
}

// ---- configuration

// ---- start

Error Server::ended_early(int64_t log_start) const {
  GuardStatus status = guard_.status();
  std::string text = status.problem;
  if (text.empty()) text = trim(log_from(settings_.log_file, log_start, 2000));
  if (text.empty() && status.exit_status) text = fmt::format("wait status {}", *status.exit_status);
  return Error{Errc::unavailable, "PostgreSQL did not start: " + text};
}

Task<Result<void>> Server::wait_for_guardian(BootTime deadline) {
  for (;;) {
    GuardStatus status = guard_.status();
    if (status.state == GuardStatus::State::ready) co_return Result<void>{};
    if (status.state == GuardStatus::State::refused)
      co_return fail(Errc::conflict, "the guardian refused: " + status.problem);
    if (status.state == GuardStatus::State::all_dead)
      co_return fail(Errc::cancelled, "the guardian exited before starting PostgreSQL");
    if (loop_.now() >= deadline) co_return fail(Errc::timeout, "timed out waiting for the guardian to become ready");
    co_await loop_.sleep_for(1ms);
  }
}

Task<Result<void>> Server::wait_for_sockets(int64_t log_start, BootTime deadline) {
  for (;;) {
    GuardStatus status = guard_.status();
    if (status.state == GuardStatus::State::all_dead || (!status.alive && !status.postmaster_alive))
      co_return std::unexpected(ended_early(log_start));
    auto file = read_postmaster_pid(settings_.layout);
    if (status.postmaster_pid != 0 && file && file->pid == status.postmaster_pid && !file->status.empty())
      co_return Result<void>{};
    if (loop_.now() >= deadline) co_return fail(Errc::timeout, "the postmaster did not open its sockets in time");
    co_await loop_.sleep_for(2ms);
  }
}

Task<StartSettings> Server::settings_to_start_with(Result<ControlData> control, bool as_primary) {
  // Those that the postgres program has refused are not among them.
  const bool checked = checked_ && *checked_ == inputs_.parameters;
  const std::map<std::string, std::string> parameters = checked ? good_.good : inputs_.parameters;
  if (!control) {  // PostgreSQL says more about it than we could
    ControlData unknown;
    co_return start_settings(parameters, unknown, {}, as_primary);
  }
  auto facts = std::make_shared<StartFacts>();
  std::function<Result<void>()> read = [facts, layout = settings_.layout, control = *control]() -> Result<void> {
    *facts = read_start_facts(layout, control);
    return {};
  };
  (void)co_await on_files(read);
  StartSettings out = start_settings(parameters, *control, *facts, as_primary);
  for (const std::string& raised : out.raised) log::info("postgres", "{}", raised);
  co_return out;
}

// A start needs the data directory to itself. What is left of an earlier one is ended; a server that runs is a conflict.
Task<Result<void>> Server::end_earlier_start(BootTime deadline) {
  const Layout& layout = settings_.layout;
  GuardStatus status = guard_.status();
  while (status.alive && !guards(status)) {
    if (loop_.now() >= deadline) co_return fail(Errc::timeout, "timed out waiting for the previous guardian to exit");
    co_await loop_.sleep_for(1ms);
    status = guard_.status();
  }
  if (status.alive && waiting_for_go(status)) {
    guard_.kill();  // left by a start that was cancelled
    if (auto stopped = co_await stop(StopMode::immediate, {}, deadline); !stopped) co_return stopped;
  } else if (status.alive) {
    co_return fail(Errc::conflict, fmt::format("PostgreSQL is already running (postmaster {})", status.postmaster_pid));
  } else if (auto foreign = living_postmaster(layout)) {
    co_return fail(Errc::conflict, fmt::format("a postmaster is running without a guardian (pid {})", *foreign));
  } else if (auto clean = co_await stop_unguarded(deadline); !clean) {
    co_return clean;
  }
  co_return Result<void>{};
}

Task<Result<void>> Server::start(bool as_primary, BootTime deadline) {
  const Layout& layout = settings_.layout;
  if (auto alone = co_await end_earlier_start(deadline); !alone) co_return alone;
  ++*starts_;
  Result<void> kept;
  if (!as_primary) kept = co_await keep_unarchived(NextUse::read, deadline);
  if (!os::target_exists(layout.ha_conf())) {
    const model::PgConfig at_rest;  // frozen
    if (auto applied = co_await apply(at_rest, deadline); !applied) co_return std::unexpected(applied.error());
  }
  std::string socket_dirs;
  if (auto given = inputs_.parameters.find("unix_socket_directories"); given != inputs_.parameters.end()) socket_dirs = given->second;
  const bool backups = inputs_.parameters.contains("archive_command") && wire::is_our_command(inputs_.parameters.at("archive_command"));
  const auto control = co_await read_control(loop_, install_, layout.data_dir, deadline);
  if (!control && control.error().code == Errc::timeout) co_return std::unexpected(control.error());
  std::function<Result<void>()> tidy = [layout, control, port = inputs_.port, socket_dirs, as_primary, backups]() -> Result<void> {
    if (os::target_exists(layout.unusable_mark())) return fail(Errc::conflict, "the data directory is incomplete: a clone or rewind was interrupted");
    if (auto removed = backups ? remove_archive_overrides(layout) : Result<void>(); !removed) return removed;
    if (auto ready = prepare_stubs_for_recovery(layout, control ? control->file.timeline : 0); !ready) return ready;
    if (auto completed = control ? complete_fork_segments(layout, control->segment_size) : Result<void>(); !completed) return completed;
    if (as_primary) {
      if (auto removed = clear_initdb(layout); !removed) return removed;
      make_folder_aside(layout);
    }
    // Ours alone, and no server of ours runs: a lock file whose pid is somebody else's by now must not stop us.
    for (const char* suffix : {"", ".lock"})
      ::unlink(layout.in_run(fmt::format(".s.PGSQL.{}{}", port, suffix)).c_str());
    remove_own_socket_locks(layout, socket_dirs, port);
    if (auto cleaned = clean_auto_conf(layout); !cleaned) return std::unexpected(cleaned.error());
    return put_standby_signal(layout);
  };
  if (auto tidied = co_await on_files(tidy); !tidied) co_return tidied;

  db_.reset();
  probe_session_.reset();
  promotion_.reset();
  incomplete_record_ = false;
  wal_end_.reset();
  confirmed_generation_.clear();
  int64_t log_start = size_of(settings_.log_file);
  std::vector<std::string> command{install_.program("postgres"), "-D", layout.data_dir, "-c",
                                   "config_file=" + layout.ha_conf()};
  const StartSettings with = co_await settings_to_start_with(control, as_primary);
  for (std::string& argument : with.arguments()) command.push_back(std::move(argument));
  if (!kept) {  // a standby keeps such segments, and archives them, only with this
    log::warning("archive", "{}: this standby will also archive WAL until its next start", kept.error().text);
    command.insert(command.end(), {"-c", "archive_mode=always"});
  }
  if (auto launched = guard_.launch(layout.data_dir, settings_.log_file, command, as_primary); !launched)
    co_return launched;
  Abandon abandon(guard_);
  if (auto ready = co_await wait_for_guardian(deadline); !ready) co_return ready;
  if (as_primary) {
    std::function<Result<void>()> remove = [layout] { return os::remove_durably(layout.standby_signal()); };
    if (auto removed = co_await on_files(remove); !removed) co_return removed;
  }
  // The last moment at which a removal from a start that was cancelled could make a standby a primary (G2).
  if (!as_primary && !os::target_exists(layout.standby_signal())) co_return fail(Errc::conflict, "standby.signal was removed unexpectedly");
  if (auto going = guard_.go(); !going) co_return going;
  abandon.dismiss();
  auto started = co_await wait_for_sockets(log_start, deadline);
  // `pg_ctl restart` would take our command line from it, and with it the files that are only for us.
  std::function<Result<void>()> forget = [layout, config_dir = settings_.config_dir]() -> Result<void> {
    ::unlink(layout.in_data("postmaster.opts").c_str());
    detach_from_debian(layout, config_dir);
    return {};
  };
  if (started) (void)co_await on_files(forget);
  // PostgreSQL compares its command line with the files only when it is told to read them again.
  if (auto postmaster = living_postmaster(layout); started && postmaster && !with.raised.empty()) ::kill(*postmaster, SIGHUP);
  co_return started;
}

Task<Result<void>> Server::wait_accepting(BootTime deadline) {
  int64_t log_start = size_of(settings_.log_file);
  for (;;) {
    auto file = read_postmaster_pid(settings_.layout);
    if (!living_postmaster(settings_.layout)) co_return std::unexpected(ended_early(log_start));
    if (file && file->status == "ready") {
      auto open = co_await connected(deadline);
      if (open) co_return open;
      if (open.error().code != Errc::unavailable) co_return open;
    }
    if (loop_.now() >= deadline) co_return fail(Errc::timeout, "PostgreSQL does not accept connections yet");
    co_await loop_.sleep_for(5ms);
  }
}

// ---- stop

Task<bool> Server::bury_orphans() {
  if (jobs_ > 0) co_return true;  // it began when all was dead
  if (guards(guard_.status()) || living_postmaster(settings_.layout)) co_return false;
  if (!kill_unguarded(settings_.layout)) co_return false;
  // What no cluster has a record in is not ours to make a standby of.
  if (!has_record(settings_.layout) || os::target_exists(settings_.layout.standby_signal())) co_return true;
  // Not once a start has begun, which may be about to take it away.
  std::function<Result<void>()> put = [layout = settings_.layout, starts = starts_,
                                       seen = starts_->load()]() -> Result<void> {
    if (*starts != seen) return {};
    return put_standby_signal(layout);
  };
  auto done = co_await on_files(put);
  co_return done.has_value();
}

namespace {

// Nobody waits for it, so it may outlive the Server.
Task<void> in_background(net::Loop& loop, std::function<Result<void>()> work) { (void)co_await loop.offload(work); }

}  // namespace

void Server::put_signal_back(int start) {
  if (jobs_ > 0 || !has_record(settings_.layout) || putting_signal_back_->exchange(true)) return;
  std::function<Result<void>()> put = [layout = settings_.layout, starts = starts_, turn = file_work_, start,
                                       busy = putting_signal_back_]() -> Result<void> {
    std::lock_guard<std::mutex> lock(*turn);
    Result<void> done;
    if (*starts == start) done = put_standby_signal(layout);
    *busy = false;  // if it failed, the next reading asks again
    return done;
  };
  loop_.spawn(in_background(loop_, std::move(put)), "standby.signal");
}

Task<Result<void>> Server::make_sure_stopped(BootTime deadline, NextUse next) {
  if (guards(guard_.status())) co_return fail(Errc::conflict, "PostgreSQL is running");
  if (auto foreign = living_postmaster(settings_.layout))
    co_return fail(Errc::conflict, fmt::format("a postmaster is running without a guardian (pid {})", *foreign));
  db_.reset();
  wal_end_.reset();
  if (auto clean = co_await stop_unguarded(deadline); !clean) co_return clean;
  auto kept = co_await keep_unarchived(next, deadline);
  if (!kept) co_return std::unexpected(std::move(kept.error()).context("nothing was deleted: free disk space or fix archive_command"));
  co_return kept;
}

Task<Result<void>> Server::stop_unguarded(BootTime deadline) {
  while (!kill_unguarded(settings_.layout)) {
    if (loop_.now() >= deadline) co_return fail(Errc::timeout, "some processes of PostgreSQL cannot be killed");
    co_await loop_.sleep_for(2ms);
  }
  co_return Result<void>{};
}

Task<bool> Server::still_archives() {
  std::function<Result<bool>()> look = [layout = settings_.layout]() -> Result<bool> { return archiver_lives(layout, false); };
  auto ready = co_await net::with_deadline(loop_, loop_.offload(look), loop_.after(200ms));
  co_return ready.value_or(true);
}

Task<Result<void>> Server::stop_guarded(StopMode mode, Duration budget, BootTime deadline, Duration archiving) {
  const Layout& layout = settings_.layout;
  bool may_shut_down = mode == StopMode::fast;  // what a primary writes; a standby says "shut down in recovery"
  // Of a server that is shut down and still archives; 0: it is not, or does not. What takes longer than a moment our Archiver
  // does beside a server that runs again, unless only PostgreSQL can. Walsenders get no more time than was given.
  BootTime archive_until{};
  BootTime look_again{};
  auto library = inputs_.parameters.find("archive_library");
  bool may_end_archiver = library == inputs_.parameters.end() || library->second.empty();
  const BootTime until = loop_.after(budget);
  if (mode == StopMode::fast) {
    guard_.stop_fast(until);
  } else {
    guard_.kill();
  }
  Duration pause = 1ms;
  BootTime patience =
      mode == StopMode::fast ? loop_.after(budget + kGuardianPatience) : loop_.after(kGuardianPatience);
  // Until the guardian itself is gone: it holds the lock of the data directory.
  while (guard_.status().alive) {
    if (loop_.now() >= deadline) co_return fail(Errc::timeout, "some PostgreSQL processes have not exited yet");
    if (loop_.now() >= patience && guard_.status().state != GuardStatus::State::killing) {
      // The guardian is frozen. We are the first wall.
      if (auto clean = co_await stop_unguarded(deadline); !clean) co_return clean;
      guard_.end_guardian();
    }
    Result<bool> shut_down = false;
    if (may_shut_down) {  // on a helper thread: the disk may not answer
      std::function<Result<bool>()> look = [data = layout.data_dir]() -> Result<bool> { return says_shut_down(data); };
      shut_down = co_await net::with_deadline(loop_, loop_.offload(look), loop_.after(200ms));
    }
    if (archive_until != BootTime{} && loop_.now() >= look_again) {
      look_again = loop_.after(100ms);
      if (may_end_archiver && loop_.now() >= archive_until - archiving + kArchiverAlone) {
        may_end_archiver = false;
        std::function<Result<bool>()> end = [layout]() -> Result<bool> { return archiver_lives(layout, true); };
        (void)co_await net::with_deadline(loop_, loop_.offload(end), loop_.after(200ms));
      }
      if (!co_await still_archives()) {
        guard_.stop_fast(std::max(until, loop_.after(500ms)));
        archive_until = {};
      }
    }
    if (shut_down.value_or(false)) {
      may_shut_down = false;
      if (archiving > 0s) {
        archive_until = loop_.after(archiving);
        look_again = loop_.after(100ms);
        patience = std::max(patience, archive_until + kGuardianPatience);
        guard_.stop_fast(std::max(until, archive_until));
      }
      // Not in time, or not to be read: then it is measured when all is dead.
      auto control = co_await read_control(loop_, install_, layout.data_dir, loop_.after(1s));
      if (control && control->file.state == model::ControlState::shut_down) {
        auto end = co_await last_record(*control, loop_.after(1s));
        if (end) wal_end_ = model::Position{.term = 0, .timeline = end->timeline, .lsn = end->lsn};
      }
    }
    co_await loop_.sleep_for(pause);
    pause = std::min<Duration>(pause * 5 / 4, 10ms);
  }
  co_return Result<void>{};
}

Task<Result<void>> Server::stop(StopMode mode, Duration budget, BootTime deadline, Duration archiving) {
  const Layout& layout = settings_.layout;
  if (guard_.status().alive) {
    if (auto stopped = co_await stop_guarded(mode, budget, deadline, archiving); !stopped) co_return stopped;
  }
  // Its proof holds unless somebody has started a postmaster without it since.
  if (guard_.status().state != GuardStatus::State::all_dead || os::target_exists(layout.postmaster_pid())) {
    if (auto clean = co_await stop_unguarded(deadline); !clean) co_return clean;
  }
  db_.reset();
  if (data_dir_major(layout.data_dir) == 0 || os::target_exists(layout.standby_signal())) co_return Result<void>{};
  std::function<Result<void>()> put = [layout] { return put_standby_signal(layout); };
  co_return co_await on_files(put);
}

// ---- small actions

Task<Result<void>> Server::checkpoint(BootTime deadline) {
  net::PgConnection db(loop_);
  if (auto open = co_await connect(db, local_target("pgdba"), deadline); !open) co_return open;
  auto done = co_await db.query("CHECKPOINT", {}, deadline);
  if (!done) co_return std::unexpected(std::move(done.error()).context("CHECKPOINT"));
  co_return Result<void>{};
}

Task<Result<WalEnd>> Server::find_end_of_wal(BootTime deadline) {
  if (guards(guard_.status()) || living_postmaster(settings_.layout))
    co_return fail(Errc::conflict, "cannot determine the end of WAL while PostgreSQL is running");
  auto control = co_await read_control(loop_, install_, settings_.layout.data_dir, deadline);
  if (!control) co_return std::unexpected(std::move(control.error()).context("while determining the end of WAL"));
  co_return co_await last_record(*control, deadline);
}

}  // namespace pgdba::pg
