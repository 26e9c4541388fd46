// init_db, rewind, wipe and the steps of job_steps.h: jobs on a stopped data directory; see actions.h.
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>

#include "base/host_port.h"
#include "base/postgres_versions.h"
#include "base/text.h"
#include "net/log.h"
#include "net/process.h"
#include "os/durable.h"
#include "pg/actions.h"
#include "pg/config/own_files.h"
#include "pg/conninfo.h"
#include "pg/datadir/control.h"
#include "pg/datadir/elsewhere.h"
#include "pg/datadir/job_steps.h"
#include "pg/datadir/marks.h"
#include "pg/datadir/method_command.h"
#include "pg/datadir/separate.h"
#include "pg/datadir/source.h"
#include "pg/datadir/transfer.h"
#include "pg/wal/history.h"

namespace pgdba::pg {

namespace jobs {

namespace fs = std::filesystem;

constexpr Duration kSourceTimeout = 30s;  // for a login or a simple query

void show(Progress* progress, std::string step) {
  if (progress != nullptr) progress->step = std::move(step);
}

Error with_output(std::string_view program, const net::ExitStatus& status, std::string_view output) {
  output = trim(output);
  if (output.size() > 1500) output.remove_prefix(output.size() - 1500);
  return Error{Errc::invalid, fmt::format("{} {}: {}", program, status.describe(), output)};
}

// What an old data directory must look like before it may be emptied: ours to destroy, not somebody's home folder.
Result<void> may_be_wiped(const Layout& layout) {
  std::error_code error;
  bool empty = true;
  for (const fs::directory_entry& entry : fs::directory_iterator(layout.data_dir, error)) {
    if (entry.path().filename() != "lost+found") empty = false;
  }
  if (error) return fail(Errc::unavailable, fmt::format("cannot read {}: {}", layout.data_dir, error.message()));
  auto why = unusable_why(layout);
  if (!why) return std::unexpected(why.error());
  if (empty || data_dir_major(layout.data_dir) != 0 || *why) return {};
  return fail(Errc::denied, fmt::format("{} is not empty and is not a PostgreSQL data directory; refusing to delete it",
                                        layout.data_dir));
}

Result<void> remove_contents(const fs::path& folder) {
  std::error_code error;
  for (const fs::directory_entry& entry : fs::directory_iterator(folder, error)) {
    std::error_code failed;
    fs::remove_all(entry.path(), failed);
    if (failed)
      return fail(Errc::unavailable, fmt::format("cannot remove {}: {}", entry.path().string(), failed.message()));
  }
  if (error && error != std::errc::no_such_file_or_directory) {
    return fail(Errc::unavailable, fmt::format("cannot read {}: {}", folder.string(), error.message()));
  }
  return {};
}

// Of what the data directory leads to by its links, only what is certainly ours goes with it (elsewhere.h).
Result<std::vector<std::string>> wipe_now(const Layout& layout, const std::string& why) {
  if (auto may = may_be_wiped(layout); !may) return std::unexpected(may.error());
  if (std::vector<std::string> mounts = mounted_below(layout.data_dir); !mounts.empty()) {
    return fail(Errc::denied, fmt::format("{} is mounted inside the data directory, and pgdba does not delete its "
                                          "contents: mount it elsewhere (for WAL: basebackup option waldir), or unmount "
                                          "it",
                                          join(mounts, ", ")));
  }
  // Made by mkfs, and fsck makes it again; pg_basebackup and initdb want an empty folder.
  std::error_code found;
  if (fs::remove(layout.in_data("lost+found"), found); found) {
    return fail(Errc::denied, fmt::format("{} cannot be removed ({}), and PostgreSQL requires an empty directory: set data_dir to a subdirectory of {}",
                                          layout.in_data("lost+found"), found.message(), layout.data_dir));
  }
  if (auto marked = mark_unusable(layout, why); !marked) return std::unexpected(marked.error());
  if (auto cleared = clear_first_data(layout); !cleared) return std::unexpected(cleared.error());
  if (auto remembered = remember_waldir(layout); !remembered) return std::unexpected(remembered.error());
  auto left = remove_elsewhere(layout);
  if (!left) return left;
  if (auto opened = allow_tablespaces(layout, true, false); !opened) return std::unexpected(opened.error());
  if (auto removed = remove_contents(layout.data_dir); !removed) return std::unexpected(removed.error());
  if (auto synced = os::fsync_folder(layout.data_dir); !synced) return std::unexpected(synced.error());
  return left;
}

// A child of a job: works in the data directory, dies with us.
net::ProcessSpec job_process(const Layout& layout, std::vector<std::string> argv) {
  net::ProcessSpec spec;
  spec.argv = std::move(argv);
  spec.cwd = layout.data_dir;
  spec.parent_death_signal = SIGKILL;
  spec.env = {{"LC_ALL", ""},     {"LC_MESSAGES", "C"}, {"LANG", "C.UTF-8"},
              {"PGPASSWORD", ""}, {"PGDATA", ""},       {"PGOPTIONS", ""}};
  return spec;
}

// Runs it to its end; its last lines become the error.
Task<Result<void>> run_job(net::Loop& loop, net::ProcessSpec spec, BootTime deadline) {
  std::string program = spec.argv[0];
  auto ran = co_await net::run_process(loop, std::move(spec), deadline);
  if (!ran) co_return std::unexpected(ran.error());
  if (!ran->status.success())
    co_return std::unexpected(with_output(program.substr(program.rfind('/') + 1), ran->status, ran->output));
  co_return Result<void>{};
}

bool reaches_elsewhere(const Layout& layout) {
  std::error_code ignored;
  return fs::is_symlink(layout.in_data("pg_wal"), ignored) || !fs::is_empty(layout.in_data("pg_tblspc"), ignored);
}

// Everything that the job wrote is on disk. What lies outside of the data directory initdb finds and syncs file by file.
Task<Result<void>> make_durable(Server& server, std::shared_ptr<os::FileSystem> file_system, bool own_directories, BootTime deadline) {
  const Layout& layout = server.settings().layout;
  if (reaches_elsewhere(layout)) {
    std::function<Result<void>()> sign = [layout] { return sign_elsewhere(layout, folders_elsewhere(layout)); };
    if (own_directories) {
      if (auto own = co_await server.on_files(sign); !own) co_return own;
    }
    net::ProcessSpec spec = job_process(layout, {server.install().program("initdb"), "--sync-only", "--pgdata=" + layout.data_dir});
    co_return co_await run_job(server.loop(), std::move(spec), deadline);
  }
  std::function<Result<void>()> work = [file_system] { return file_system->sync(); };
  co_return co_await net::with_deadline(server.loop(), server.loop().offload(work), deadline);
}

// The end of every job: nothing of the source's configuration counts here, and nothing can stream in or be written.
Task<Result<void>> finish(Server& server, bool novote, BootTime deadline) {
  std::function<Result<void>()> tidy = [layout = server.settings().layout, novote, dynamic = server.dynamic_config()]() -> Result<void> {
    for (const char* name : {"recovery.signal", "promote", "postmaster.opts"}) {
      if (auto removed = os::remove_durably(layout.in_data(name)); !removed) return removed;
    }
    if (auto put = os::write_durably(layout.standby_signal(), ""); !put) return put;
    if (novote) {
      if (auto put = mark_fresh_copy(layout); !put) return put;
      if (auto removed = clear_initdb(layout); !removed) return removed;
    }
    // The copy of a remote primary's file lacks standby_cluster, and would promote this cluster after a loss of etcd.
    if (novote && !dynamic.empty()) {
      if (auto put = os::write_durably(dynamic_config_file(layout), dynamic); !put) return put;
    }
    return remove_history_stubs(layout);
  };
  if (auto tidied = co_await server.on_files(tidy); !tidied) co_return tidied;
  const model::PgConfig at_rest;  // frozen
  auto applied = co_await server.apply(at_rest, deadline);
  if (!applied) co_return std::unexpected(applied.error());
  std::function<Result<void>()> usable = [layout = server.settings().layout] { return clear_unusable(layout); };
  co_return co_await server.on_files(usable);
}

Task<Result<void>> wipe_offloaded(Server& server, std::string why, BootTime deadline) {
  auto left = std::make_shared<std::string>();  // the helper thread may outlive this task
  std::function<Result<void>()> work = [layout = server.settings().layout, shared = !server.settings().create_tablespace, why = std::move(why), left]() -> Result<void> {
    auto wiped = wipe_now(layout, why);
    if (!wiped) return std::unexpected(wiped.error());
    *left = describe_left(*wiped, shared);
    return {};
  };
  auto wiped = co_await net::with_deadline(server.loop(), server.on_files(work), deadline);
  if (wiped && !left->empty()) log::warning("pg", "{}", *left);
  co_return wiped;
}

// The options of initdb or pg_basebackup, with folders outside of the data directory that this member may fill.
Task<Result<std::vector<std::string>>> take_folders(Server& server, std::vector<std::string> options, std::vector<SourceTablespace> tablespaces,
                                                    BootTime deadline) {
  auto taken = std::make_shared<std::vector<std::string>>();
  std::function<Result<void>()> work = [settings = server.settings(), options = std::move(options), tablespaces = std::move(tablespaces),
                                        taken]() -> Result<void> {
    auto made = with_own_folders(settings, options, tablespaces);
    if (!made) return std::unexpected(made.error());
    *taken = std::move(*made);
    return {};
  };
  auto done = co_await net::with_deadline(server.loop(), server.on_files(work), deadline);
  if (!done) co_return std::unexpected(done.error());
  co_return *taken;
}

std::string given(const std::vector<std::string>& options, std::string_view name) {
  for (const std::string& option : options) {
    if (option == name || option.starts_with(fmt::format("{}=", name))) return option;
  }
  return {};
}

// A crashed primary. pg_rewind's own way to do this fails on standby.signal. Crash recovery in single-user mode has no
// socket: no client can see it. WAL is kept, pg_rewind looks for the fork in it. It ends with a checkpoint record on
// our timeline, as any start would: harmless for a former primary, but a standby would no longer fit its leader.
Task<Result<void>> recover_single_user(Server& server, BootTime deadline) {
  const Layout& layout = server.settings().layout;
  std::function<Result<void>()> remove = [layout]() -> Result<void> {
    if (auto removed = os::remove_durably(layout.standby_signal()); !removed) return removed;
    return os::remove_durably(layout.in_data("recovery.signal"));
  };
  if (auto removed = co_await server.on_files(remove); !removed) co_return removed;
  net::ProcessSpec spec = job_process(
      layout, {server.install().program("postgres"), "--single", "-D", layout.data_dir, "-c",
               "wal_keep_size=2000000000", "-c", "synchronous_standby_names=", "-c", "archive_mode=off", "template1"});
  auto ran = co_await run_job(server.loop(), std::move(spec), deadline);
  std::function<Result<void>()> put_back = [layout] { return os::write_durably(layout.standby_signal(), ""); };
  if (auto put = co_await server.on_files(put_back); !put) co_return put;
  co_return ran;
}

// Up to version 15 pg_rewind takes the source's timeline from its latest checkpoint; right after a promotion that is
// the old one, and it finds nothing to do. The new primary's agent orders a checkpoint then: wait for it.
Task<Result<void>> source_checkpoint(Server& server, HostPort source, uint32_t timeline, Progress* progress,
                                     BootTime deadline) {
  if (pg_has(server.install().major(), PgFeature::rewind_without_checkpoint)) co_return Result<void>{};
  net::PgConnection db(server.loop());
  auto open = co_await db.connect(source_target(server, source), std::min(deadline, server.loop().after(kSourceTimeout)));
  if (!open) co_return std::unexpected(std::move(open.error()).context("the source of the rewind"));
  for (;;) {
    auto rows = co_await db.query("SELECT timeline_id FROM pg_control_checkpoint()", {}, std::min(deadline, server.loop().after(kSourceTimeout)));
    if (!rows) co_return std::unexpected(std::move(rows.error()).context("the source of the rewind"));
    if (rows->integer(0, "timeline_id").value_or(0) >= timeline) co_return Result<void>{};
    if (server.loop().now() >= deadline)
      co_return fail(Errc::unavailable, "the source has not completed a checkpoint since its promotion");
    show(progress, "waiting for the source's checkpoint");
    co_await server.loop().sleep_for(100ms);
  }
}

// A crashed standby: up as a frozen standby that serves nobody, and down again. Writes no WAL.
Task<Result<void>> recover_standby(Server& server, Lsn min_recovery, BootTime deadline) {
  // After an earlier rewind, the WAL up to that point may never have arrived. The server would wait for it indefinitely.
  if (auto end = co_await server.find_end_of_wal(deadline); end && end->lsn < min_recovery) {
    co_return fail(Errc::invalid, fmt::format("the data is consistent only at {}, but local WAL ends at {}", format_lsn(min_recovery), format_lsn(end->lsn)));
  }
  if (auto started = co_await server.start(false, deadline); !started) co_return started;
  auto accepts = co_await server.wait_accepting(deadline);
  auto stopped = co_await server.stop(Server::StopMode::fast, 10s, deadline);
  if (!accepts) co_return accepts;
  co_return stopped;
}

Task<Result<void>> run_basebackup(Server& server, HostPort source, std::vector<std::string> options, bool has_tablespaces, Progress* progress,
                                  BootTime deadline) {
  const Settings& settings = server.settings();
  SecretFile passfile(settings, "clone.pass");
  if (auto written = passfile.write(passfile_line(source, settings.replication)); !written) co_return written;
  std::string session = unlimited_session_options(server.install().major());
  // pgdba's default suits a standby. Here it would abort the whole copy when the local disk stalls for 20 s.
  if (!server.inputs().parameters.contains("wal_sender_timeout")) session += " -c wal_sender_timeout=5min";
  // The name must not be the member's: a base backup acknowledges what it has streamed (W9).
  std::string dsn = conninfo_for(source, settings.replication, passfile.path(), "pgdba_clone_" + settings.name,
                                 {{"options", session}});
  std::vector<std::string> argv{server.install().program("pg_basebackup"), "--pgdata=" + settings.layout.data_dir, "--dbname=" + dsn,
                                "--wal-method=stream", "--no-password", "--no-sync", "--progress"};
  if (given(options, "--checkpoint").empty() && given(options, "-c").empty()) argv.push_back("--checkpoint=fast");
  argv.insert(argv.end(), options.begin(), options.end());
  Transfer copy;
  copy.program = Transfer::Program::basebackup;
  copy.process = job_process(settings.layout, std::move(argv));
  // It gives pg_tblspc the source's mode before it makes the links in it, which fails where nobody may create tablespaces.
  copy.process.keeps_modes = has_tablespaces;
  copy.source = source_target(server, source);
  copy.wal_directory = settings.layout.in_data("pg_wal");
  copy.progress = progress;
  auto copied = co_await run_transfer(server.loop(), std::move(copy), deadline);
  if (!copied) co_return std::unexpected(std::move(copied.error()));
  co_return Result<void>{};
}

// pg_rewind reads restore_command from the data directory's files. The next apply() or start() removes the line again.
Result<void> offer_restore_command(const Layout& layout, const std::string& command) {
  auto text = os::read_data_file(layout.auto_conf());
  if (!text && text.error().code != Errc::not_found) return std::unexpected(text.error());
  return os::write_durably(layout.auto_conf(), text.value_or("") + "\n" + setting_line("restore_command", command));
}

// First without writing: what cannot be done (WAL is missing, the source does not answer) leaves the data as it is.
Task<Result<void>> rehearse_rewind(Server& server, Transfer rehearsal, const UpstreamAnswer& answer, BootTime deadline) {
  rehearsal.process.argv.push_back("--dry-run");
  auto ran = co_await run_transfer(server.loop(), std::move(rehearsal), deadline);
  if (!ran) {
    bool unreachable = ran.error().text.find("connection to server") != std::string::npos ||
                       ran.error().text.find("could not connect") != std::string::npos;
    if (unreachable) co_return fail(Errc::unavailable, ran.error().text);
    co_return std::unexpected(std::move(ran.error()));
  }
  if (ran->find("no rewind required") != std::string::npos) {
    // It compares timeline numbers; whether our WAL leaves the source's history we can tell ourselves (R3).
    auto end = co_await server.find_end_of_wal(deadline);
    if (!end) co_return std::unexpected(end.error());
    auto leaves = answer.ends.find(end->timeline);
    bool fits = end->timeline == answer.timeline || (leaves != answer.ends.end() && end->lsn <= leaves->second);
    if (!fits)
      co_return fail(Errc::invalid, fmt::format("pg_rewind found nothing to rewind, but local WAL ends at {} on timeline {}",
                                                format_lsn(end->lsn), end->timeline));
  }
  co_return Result<void>{};
}

Task<Result<void>> run_initdb(Server& server, Progress* progress, BootTime deadline) {
  const Settings& settings = server.settings();
  const Layout& layout = settings.layout;
  if (auto known = check_known_pg_version(server.install().major()); !known) co_return known;
  show(progress, "initdb");
  std::vector<std::string> argv{server.install().program("initdb"), "--pgdata=" + layout.data_dir, "--no-sync",
                                "--username=" + settings.superuser.user};
  auto own = co_await take_folders(server, settings.initdb_options, {}, deadline);
  if (!own) co_return std::unexpected(own.error());
  const std::vector<std::string>& options = *own;
  if (given(options, "--encoding").empty() && given(options, "-E").empty()) argv.push_back("--encoding=UTF8");
  if (given(options, "--locale").empty() && given(options, "--no-locale").empty()) argv.push_back("--locale=C.UTF-8");
  argv.insert(argv.end(), options.begin(), options.end());
  SecretFile password(layout.in_run("initdb.pwfile"));
  if (!settings.superuser.password.empty()) {
    if (auto written = password.write(settings.superuser.password.reveal() + "\n"); !written) co_return written;
    argv.push_back("--pwfile=" + password.path());
  }
  co_return co_await run_job(server.loop(), job_process(layout, std::move(argv)), deadline);
}

}  // namespace jobs

using namespace jobs;

Task<Result<void>> wipe(Server& server, BootTime deadline) {
  Server::JobMark job(server);
  if (auto stopped = co_await server.make_sure_stopped(deadline); !stopped) co_return stopped;
  co_return co_await wipe_offloaded(server, "it was emptied", deadline);
}

Task<Result<void>> init_db(Server& server, Progress* progress, BootTime deadline) {
  const Settings& settings = server.settings();
  const Layout& layout = settings.layout;
  const std::optional<BootstrapMethod> method = settings.bootstrap_method;
  const std::string interrupted = method ? "the bootstrap method was interrupted" : "initdb was interrupted";
  Server::JobMark job(server);
  if (auto stopped = co_await stop_method_processes(server); !stopped) co_return stopped;
  if (auto stopped = co_await server.make_sure_stopped(deadline); !stopped) co_return stopped;
  auto why = unusable_why(layout);
  if (!why) co_return std::unexpected(why.error());
  if (data_dir_major(layout.data_dir) != 0 && !*why)
    co_return fail(Errc::conflict, fmt::format("{} already contains a data directory", layout.data_dir));
  show(progress, "wiping");
  if (auto wiped = co_await wipe_offloaded(server, interrupted, deadline); !wiped) co_return wiped;
  auto file_system = std::make_shared<os::FileSystem>(layout.data_dir);
  auto create = method ? run_bootstrap_method(server, *method, progress, deadline) : run_initdb(server, progress, deadline);
  if (auto created = co_await std::move(create); !created) co_return created;
  show(progress, "syncing");
  if (auto synced = co_await make_durable(server, file_system, !method, deadline); !synced) co_return synced;
  if (auto found = server.prepare(); !found) co_return found;
  show(progress, "configuring");
  // Until the mark `unusable` goes this directory may be wiped for that; from then on for this one, which names what is in it.
  auto control = co_await read_control(server.loop(), server.install(), layout.data_dir, deadline);
  if (!control) co_return std::unexpected(std::move(control.error()).context("after initdb"));
  std::function<Result<void>()> mark = [layout, made = InitdbMark{control->file.system_id, control->file.checkpoint}] { return mark_initdb(layout, made); };
  if (auto marked = co_await server.on_files(mark); !marked) co_return marked;
  co_return co_await finish(server, false, deadline);
}

Task<Result<void>> rewind(Server& server, std::string conn_url, Progress* progress, BootTime deadline) {
  const Settings& settings = server.settings();
  const Layout& layout = settings.layout;
  auto source = parse_conn_url(conn_url);
  if (!source) co_return std::unexpected(source.error());
  Server::JobMark job(server);
  if (auto stopped = co_await server.make_sure_stopped(deadline, NextUse::written); !stopped) co_return stopped;
  auto why = unusable_why(layout);
  if (!why) co_return std::unexpected(why.error());
  if (*why) co_return fail(Errc::invalid, fmt::format("it cannot be rewound: {}", **why));
  auto control = co_await read_control(server.loop(), server.install(), layout.data_dir, deadline);
  if (!control) co_return std::unexpected(std::move(control.error()).context("while rewinding"));
  // Also writes the configuration, without which single-user mode does not start.
  const model::PgConfig at_rest;  // frozen
  auto applied = co_await server.apply(at_rest, deadline);
  if (!applied) co_return std::unexpected(applied.error());

  // pg_rewind wants a server that was shut down cleanly. Getting there changes the data, so first: is the source there?
  show(progress, "querying the source");
  auto answer = co_await fetch_history(server, conn_url, std::min(deadline, server.loop().after(5s)));
  if (!answer) co_return std::unexpected(std::move(answer.error()).context("the source of the rewind"));
  if (auto checkpoint = co_await source_checkpoint(server, *source, answer->timeline, progress, deadline); !checkpoint)
    co_return checkpoint;
  const model::ControlState state = control->file.state;
  if (state == model::ControlState::in_archive_recovery) {
    show(progress, "recovery");
    if (auto recovered = co_await recover_standby(server, control->min_recovery, deadline); !recovered)
      co_return std::unexpected(std::move(recovered.error()).context("recovery before pg_rewind"));
  } else if (state != model::ControlState::shut_down && state != model::ControlState::shut_down_in_recovery) {
    show(progress, "crash recovery");
    if (auto recovered = co_await recover_single_user(server, deadline); !recovered) {
      co_return std::unexpected(std::move(recovered.error()).context("crash recovery before pg_rewind"));
    }
  }
  SecretFile passfile(settings, "rewind.pass");
  if (auto written = passfile.write(passfile_line(*source, settings.rewind_login())); !written) co_return written;
  std::string dsn = conninfo_for(*source, settings.rewind_login(), passfile.path(), "pgdba_clone_" + settings.name,
                                 {{"dbname", settings.database}, {"options", unlimited_session_options(server.install().major())}});
  std::vector<std::string> argv{server.install().program("pg_rewind"), "--target-pgdata=" + layout.data_dir,
                                "--source-server=" + dsn, "--no-ensure-shutdown"};
  argv.insert(argv.end(), settings.rewind_options.begin(), settings.rewind_options.end());
  std::map<std::string, std::string> recovery = server.inputs().standby_cluster.recovery;
  recovery.insert(server.inputs().recovery.begin(), server.inputs().recovery.end());
  if (const std::string command = recovery["restore_command"]; !trim(command).empty()) {
    std::function<Result<void>()> offer = [layout, command] { return offer_restore_command(layout, command); };
    if (auto offered = co_await server.on_files(offer); !offered) co_return offered;
    argv.push_back("--restore-target-wal");
  }
  Transfer transfer;
  transfer.process = job_process(layout, std::move(argv));
  transfer.source = source_target(server, *source);
  show(progress, "pg_rewind --dry-run");
  if (auto possible = co_await rehearse_rewind(server, transfer, *answer, deadline); !possible) co_return possible;
  auto own = std::make_shared<std::vector<std::string>>();
  std::function<Result<void>()> mark = [layout, own, why = fmt::format("a rewind to {} was interrupted", host_port(source->host, source->port))]() -> Result<void> {
    auto folders = own_elsewhere(layout);
    if (!folders) return std::unexpected(folders.error());
    *own = std::move(*folders);
    return mark_unusable(layout, why);
  };
  if (auto marked = co_await server.on_files(mark); !marked) co_return marked;
  show(progress, "pg_rewind");
  if (auto ran = co_await run_transfer(server.loop(), transfer, deadline); !ran) co_return std::unexpected(ran.error());
  std::function<Result<void>()> sign = [layout, own] { return sign_elsewhere(layout, *own); };
  if (auto done = co_await server.on_files(sign); !done) co_return done;
  const History kept{answer->timeline, answer->ends};
  const std::function<Result<void>()> prune = [layout, kept] { return remove_abandoned_segments(layout, kept); };
  if (auto pruned = co_await server.on_files(prune); !pruned) co_return pruned;
  show(progress, "configuring");
  co_return co_await finish(server, true, deadline);
}

}  // namespace pgdba::pg
