// The actions of the local lane that are a few statements each; see actions.h.
#include <fmt/format.h>

#include <algorithm>

#include "base/postgres_versions.h"
#include "base/text.h"
#include "pg/actions.h"
#include "pg/conninfo.h"
#include "pg/datadir/marks.h"
#include "pg/wal/history.h"
#include "wire/probe_sql.h"

namespace pgdba::pg {

namespace {

// The probe's own session: commits, and waits until somebody lets it go. Shared with its task, which may unwind after
// whoever started it.
struct ProbeSession {
  std::shared_ptr<net::PgConnection> db;
  std::optional<Result<net::Rows>> ended;
};
Task<void> commit_probe(std::shared_ptr<ProbeSession> session, BootTime deadline) {
  session->ended = co_await session->db->query(wire::probe_transaction(), {}, deadline);
}

// pg_upgrade refuses a logical slot that has a commit left to decode, so an idle slot gets a record that is not one.
// False: there is no such slot, or the WAL writer has not flushed the record in time.
Task<bool> flush_without_commit(Server& server, BootTime deadline) {
  if (!pg_has(server.install().major(), PgFeature::upgrade_keeps_logical_replication)) co_return false;
  const auto logged = co_await server.query(
      "SELECT pg_log_standby_snapshot() WHERE EXISTS (SELECT FROM pg_replication_slots WHERE slot_type = 'logical' AND NOT active)", {}, deadline);
  if (!logged || logged->empty()) co_return false;
  const std::string sql = "SELECT pg_current_wal_flush_lsn() >= " + net::quote_literal(logged->text(0, 0).value_or(""));
  for (const BootTime limit = std::min(deadline, server.loop().after(500ms)); server.loop().now() < limit;) {
    const auto flushed = co_await server.query(sql, {}, deadline);
    if (!flushed || flushed->text(0, 0) == "t") co_return flushed.has_value();
    co_await server.loop().sleep_for(10ms);
  }
  co_return false;
}

}  // namespace

Task<Result<bool>> probe_sync(Server& server, BootTime deadline) {
  for (;;) {
    auto session = std::make_shared<ProbeSession>();
    session->db = server.take_probe_session();
    std::optional<Result<net::Rows>>& ended = session->ended;
    if (!session->db) {
      session->db = std::make_shared<net::PgConnection>(server.loop());
      if (auto open = co_await session->db->connect(server.probe_target(), deadline); !open) {
        if (open.error().code == Errc::timeout) co_return false;
        co_return std::unexpected(open.error());
      }
    }
    std::string pid = std::to_string(session->db->backend_pid());
    net::Job probe = server.loop().start(commit_probe(session, deadline + 1s), "probe_sync");
    bool waits = false;
    while (!waits && !ended && server.loop().now() < deadline) {
      auto seen = co_await server.query("SELECT wait_event FROM pg_stat_get_activity($1::int)", with(pid), deadline);
      if (!seen) {
        co_await probe.stop();
        if (seen.error().code == Errc::timeout) co_return false;
        co_return std::unexpected(seen.error());
      }
      waits = seen->text(0, 0).value_or("") == "SyncRep";
      if (!waits) co_await server.loop().sleep_for(2ms);
    }
    // The row that it "wrote" is a message that nobody reads: its wait may be ended.
    if (!ended)
      (void)co_await server.query("SELECT pg_terminate_backend($1::int)", with(pid), server.loop().after(500ms));
    co_await probe.stop();
    if (waits) co_return true;
    if (server.loop().now() >= deadline) co_return false;
    if (ended && !*ended && (*ended).error().code != Errc::timeout) co_return std::unexpected((*ended).error());
    // It did not wait: waiting is switched on by the checkpointer, which is busy (E2). Again.
    co_await server.loop().sleep_for(10ms);
  }
}

Task<Result<void>> write_wal(Server& server, BootTime deadline) {
  const bool flushed = co_await flush_without_commit(server, deadline);
  if (flushed) co_return Result<void>{};
  // A transaction, since only a commit flushes; under synchronous_commit = local it waits for nobody.
  auto done = co_await server.query(wire::probe_transaction(), {}, deadline);
  if (done) co_return Result<void>{};
  if (done.error().code != Errc::timeout) (void)co_await server.query("ROLLBACK", {}, deadline);  // the session is shared
  co_return std::unexpected(std::move(done.error()).context("while writing a WAL record"));
}

Task<Result<void>> begin_segment(Server& server, BootTime deadline) {
  net::PgConnection db(server.loop());
  if (auto open = co_await db.connect(server.local_target("pgdba"), deadline); !open) co_return open;
  // The rest of the segment is streamed as zeros, but while traffic flows. A server that archives switches at its shutdown anyway.
  auto left = co_await db.query(
      "SELECT pg_switch_wal() FROM pg_walfile_name_offset(pg_current_wal_lsn()) "
      "WHERE file_offset > pg_size_bytes(current_setting('wal_segment_size')) / 16 AND current_setting('archive_mode') = 'off'", {}, deadline);
  if (!left) co_return std::unexpected(std::move(left.error()));
  if (left->empty()) co_return Result<void>{};
  auto begun = co_await db.query(wire::probe_transaction(), {}, deadline);
  if (!begun) co_return std::unexpected(std::move(begun.error()));
  const std::string first(begun->text(0, 0).value_or(""));
  for (;;) {
    auto behind = co_await db.query("SELECT pid FROM pg_stat_replication WHERE state = 'streaming' AND flush_lsn < $1::pg_lsn", with(first), deadline);
    if (!behind) co_return std::unexpected(std::move(behind.error()));
    if (behind->empty()) co_return Result<void>{};
    co_await server.loop().sleep_for(10ms);
  }
}

Task<Result<void>> end_walsender(Server& server, int pid, BootTime deadline) {
  auto done = co_await server.query(
      "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid = $1::int AND backend_type = 'walsender'",
      with(std::to_string(pid)), deadline);
  if (!done) co_return std::unexpected(std::move(done.error()).context("while terminating a walsender"));
  co_return Result<void>{};
}

Task<Result<UpstreamAnswer>> fetch_history(Server& server, std::string conn_url, BootTime deadline, uint32_t unmarked_timeline) {
  auto at = parse_conn_url(conn_url);
  if (!at) co_return std::unexpected(at.error());
  const Settings& settings = server.settings();
  UpstreamAnswer out;
  net::PgConnection db(server.loop());
  net::PgTarget target = target_for(*at, settings.replication, "", "pgdba_history_" + settings.name);
  target.replication = true;
  if (auto open = co_await db.connect(std::move(target), deadline); !open) co_return std::unexpected(open.error());
  // Asked first: a promotion in between must not appear as a primary on the old timeline.
  if (auto hot = db.parameter("in_hot_standby")) {
    out.in_recovery = *hot == "on";
  } else {  // PostgreSQL 13 does not report it
    net::PgConnection ask(server.loop());
    net::PgTarget database = target_for(*at, settings.rewind_login(), settings.database, "pgdba_history_" + settings.name);
    if (auto open = co_await ask.connect(std::move(database), deadline); !open) co_return std::unexpected(open.error());
    auto recovery = co_await ask.query("SELECT pg_is_in_recovery()", {}, deadline);
    if (!recovery) co_return std::unexpected(recovery.error());
    out.in_recovery = recovery->text(0, 0).value_or("t") != "f";
  }
  auto system = co_await db.query("IDENTIFY_SYSTEM", {}, deadline);
  if (!system) co_return std::unexpected(std::move(system.error()).context("IDENTIFY_SYSTEM"));
  out.system_id = std::strtoull(std::string(system->text(0, "systemid").value_or("0")).c_str(), nullptr, 10);
  out.timeline = static_cast<uint32_t>(system->integer(0, "timeline").value_or(0));
  auto flushed = parse_lsn(system->text(0, "xlogpos").value_or(""));
  if (out.system_id == 0 || out.timeline == 0 || !flushed)
    co_return fail(Errc::invalid, "unexpected response to IDENTIFY_SYSTEM");
  out.flush_lsn = *flushed;
  // Unknown under Patroni: an error, and the session goes on.
  if (out.timeline != unmarked_timeline) {
    if (auto term = co_await db.query("SHOW pgdba.term", {}, deadline)) {
      out.term = parse_int(term->text(0, 0).value_or("")).value_or(0);
      auto marks = co_await db.query("SHOW pgdba.timelines", {}, deadline);
      if (marks) out.marks = parse_timeline_nonces(marks->text(0, 0).value_or(""), ',');
    }
  }
  if (!db.is_open()) co_return fail(Errc::unavailable, "the replication connection was closed");
  if (out.timeline > 1) {
    auto history = co_await db.query(fmt::format("TIMELINE_HISTORY {}", out.timeline), {}, deadline);
    if (!history) co_return std::unexpected(std::move(history.error()).context("TIMELINE_HISTORY"));
    std::string text(history->text(0, "content").value_or(""));
    out.ends = parse_history(text);
  }
  co_return out;
}

}  // namespace pgdba::pg
