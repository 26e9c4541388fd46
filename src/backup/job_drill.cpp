// Tests that the newest backup and the subsequent WAL can be restored, in a scratch directory that is then removed.
#include <fmt/format.h>

#include <algorithm>

#include "backup/job.h"
#include "backup/private_server.h"
#include "backup/recovery_stop.h"
#include "backup/restore.h"
#include "backup/tablespace_guard.h"
#include "base/text.h"

namespace pgdba::backup {

namespace {

constexpr std::string_view kNoSpace = "No space left on device";

std::unexpected<Error> drill_failed(std::string_view what, const Error& error) {
  return fail(Errc::invalid, fmt::format("{}: {}", what, error.text));
}

bool contains_any(std::string_view text, std::initializer_list<std::string_view> phrases) {
  return std::ranges::any_of(phrases, [&](std::string_view phrase) { return text.find(phrase) != std::string::npos; });
}

// Class XX is corruption or an internal error. A missing or short data file has a generic SQLSTATE.
bool log_shows_damage(std::string_view log) {
  return contains_any(log, {" XX000 ERROR:", " XX001 ERROR:", " XX002 ERROR:", " XX000 FATAL:", " XX001 FATAL:",
                            " XX002 FATAL:", "could not access status of transaction", "could not read block",
                            "Could not access commit status of transaction", "Could not access offset of multixact",
                            "Could not access member of multixact", "Could not access multixact member",
                            "Could not access subtransaction status", "Could not access commit timestamp",
                            "58P01 ERROR:  could not open file \"base/", "58P01 ERROR:  could not open file \"global/",
                            "58P01 ERROR:  could not open file \"pg_tblspc/", "was terminated by signal 11"});
}

// Runs the checks of a restored server. A check that could not run is neither damage nor a pass.
class ContentChecks {
 public:
  ContentChecks(Job& job, PrivateServer& server) : job_(job), server_(server) {}

  // These fail only if they find damage.
  Result<void> read_tables() {
    const auto read = run_client({server_.program("pg_dumpall"), "--file=/dev/null", "--no-sync"});
    if (!read && log_shows_damage(server_.server_log())) return drill_failed("a table cannot be read", read.error());
    note(read, "all tables are readable", "read all tables");
    return {};
  }

  Result<void> check_indexes() {
    if (!os::exists(server_.program("pg_amcheck"))) {
      say("indexes are not checked: this PostgreSQL has no pg_amcheck");
      return {};
    }
    const auto whole = run_client({server_.program("pg_amcheck"), "--all", "--install-missing", "--heapallindexed"});
    // Damage in a table is a result row, which pg_amcheck prints with its block number.
    if (!whole && (log_shows_damage(server_.server_log()) || contains_any(output_, {"\", block "})))
      return drill_failed("tables or indexes are damaged", whole.error());
    note(whole, "all tables and indexes are intact", "check tables and indexes");
    return {};
  }

  // Stops the server.
  Result<void> check_pages(const std::string& data) {
    const auto checksums = server_.ask("SHOW data_checksums");
    if (auto stopped = server_.stop(); !stopped) {
      note(std::unexpected(stopped.error()), "", "stop the server to verify page checksums");
      return {};
    }
    if (checksums && checksums->text(0, "data_checksums") == "off") {
      say("pages are not checked: this database has no checksums");
      return {};
    }
    const auto pages = job_.runner.run({server_.program("pg_checksums"), "--check", "--pgdata=" + data}, kLongWork);
    if (!pages && contains_any(pages.error().text, {"checksum verification failed", "could not read block"}))
      return drill_failed("pages are damaged", pages.error());
    note(pages, "all page checksums are valid", "verify page checksums");
    return {};
  }

  [[nodiscard]] Result<void> all_ran() const {
    if (not_run_.empty()) return {};
    return fail(Errc::denied, "the backup was restored, but the test is incomplete: " + join(not_run_, "; "));
  }

 private:
  Result<std::string> run_client(std::vector<std::string> argv) {
    argv.insert(argv.end(), {"--host=" + server_.socket_dir(), "--port=5432", "--username=" + job_.superuser.user});
    // The users' event triggers must not fire for, or reject, CREATE EXTENSION amcheck.
    return job_.runner.run(std::move(argv), kLongWork, {{"PGOPTIONS", "-c session_replication_role=replica"}},
                           [this](const std::string& output) { output_ = output; });
  }

  void note(const Result<std::string>& result, const std::string& passed, std::string_view task) {
    if (!result) not_run_.push_back(fmt::format("could not {}: {}", task, result.error().text));
    say(result ? passed : not_run_.back());
  }

  Job& job_;
  PrivateServer& server_;
  std::string output_;  // of the last client
  std::vector<std::string> not_run_;
};

Result<void> find_latest_commit(PrivateServer& server, int64_t xid) {
  const auto rows = server.ask(
      fmt::format("SELECT 1 WHERE CASE WHEN {0} < txid_snapshot_xmax(txid_current_snapshot()) THEN txid_status({0}) = "
                  "'committed' END",
                  xid));
  if (!rows)
    return fail(Errc::denied, "could not look for the latest commit in the restored data: " + rows.error().text);
  if (rows->empty())
    return fail(Errc::invalid, "the restored data lacks the latest archived commit: WAL is missing or damaged");
  say("the restored data contains the latest archived commit");
  return {};
}

Result<void> look_inside(Job& job, const std::string& data, int64_t xid) {
  PrivateServer server(job.runner, job.member.bin_dir, data, job.layout.in_run("d"), job.superuser.user);
  if (const auto live = job.ask(job.socket(), "SHOW shared_preload_libraries", 5s))
    server.also_preload(std::string(live->text(0, 0).value_or("")));
  if (auto started = server.start(kLongWork); !started) {
    if (const auto location = refused_tablespace(server))
      return fail(Errc::denied, fmt::format("a tablespace was created after the backup, and the test would overwrite "
                                            "its files in {}; run pgdba backup first",
                                            *location));
    if (!server.was_launched() || started.error().text.find(kNoSpace) != std::string::npos)
      return fail(Errc::denied, "could not run the test on this member: " + started.error().text);
    return drill_failed("the restored server did not start", started.error());
  }
  unprotect_tablespaces(data);
  if (!server.preload_error().empty()) say("shared_preload_libraries are not loaded: " + server.preload_error());
  say("the restored server started and replayed the archived WAL");
  if (auto done = remove_dropped_tablespaces(server, data); !done) return std::unexpected(done.error());
  if (auto found = find_latest_commit(server, xid); !found) return found;
  ContentChecks checks(job, server);
  auto good = checks.read_tables();
  if (good) good = checks.check_indexes();
  if (good) good = checks.check_pages(data);
  if (good) good = checks.all_ran();
  return good;
}

}  // namespace

Result<jobs::DrillPassed> drill_job(Job& job, const jobs::Drill& order) {
  const auto turn = job.turn("drill", 1s);
  if (!turn) return std::unexpected(turn.error());
  auto repository = job.repository();
  if (!repository) return std::unexpected(repository.error());
  auto catalog = ask_catalog(job.runner, *repository);
  if (!catalog) return std::unexpected(catalog.error());
  if (catalog->stanza.backups.empty()) return fail(Errc::denied, "there is no backup yet");
  const Backup* usable = newest_usable(catalog->stanza.backups);
  if (usable == nullptr)
    return fail(Errc::denied, "every backup is on a timeline that a failover abandoned; run pgdba backup now");
  const Backup& newest = *usable;
  // The replay makes it as large as the database is today.
  const auto today = job.ask(job.socket(), "SELECT sum(pg_database_size(oid))::bigint AS bytes FROM pg_database");
  const auto grown = static_cast<uint64_t>(today ? today->integer(0, "bytes").value_or(0) : 0);
  if (auto room = job.check_room(std::max(newest.size, grown)); !room) return std::unexpected(room.error());
  const RestoreOrder restore{newest.label, {}, job.scratch.path + "/data"};
  if (auto done = restore_files(job.runner, *repository, restore, say_percent(say, "restored")); !done) {
    if (contains_any(done.error().text, {kNoSpace}))
      return fail(Errc::denied, "could not run the test on this member: " + done.error().text);
    return drill_failed("could not restore the backup", done.error());
  }
  say(fmt::format("{} is restored on {}", newest.label, job.member.name));
  // PostgreSQL's own search for the latest timeline ends at a number that was reserved but not used.
  if (const auto stop = prepare_recovery(job.runner, *repository, restore, say); !stop)
    return drill_failed("could not read the archived WAL", stop.error());
  if (const auto intact = look_inside(job, restore.data_dir, order.xid); !intact)
    return std::unexpected(intact.error());
  return jobs::DrillPassed{newest.label, newest.size};
}

Result<void> drilled_job(Job& job, const jobs::RecordDrill& order) {
  if (!order.ok) return {};
  const jobs::DrillRecord record{wire::epoch_seconds(job.runner.loop().wall_now()), *order.ok};
  return os::write_atomic(job.work() + "/drill." + job.member.stanza(), wire::format_json_value(wire::encode(record)));
}

}  // namespace pgdba::backup
