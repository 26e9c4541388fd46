// The promotion of a standby, once its configuration as a primary is in force.
#include <fmt/format.h>

#include <algorithm>

#include "base/postgres_versions.h"
#include "model/published_settings.h"
#include "net/log.h"
#include "pg/archive/archive_gap.h"
#include "pg/config/config_files.h"
#include "pg/datadir/marks.h"
#include "pg/server/server.h"

namespace pgdba::pg {

namespace {

constexpr Duration kCheckpointerAnswers = 200ms;  // then readers lose their sessions, so that writers wait no longer

const std::string kReadyQuestion =
    "SELECT pg_is_in_recovery(), " + model::published_setting("pgdba.ha_config") + " = $1 AND " +
    model::published_setting("pgdba.term") +
    " = $2 "
    "AND current_setting('synchronous_standby_names') = $3 AND current_setting('primary_conninfo') = '' "
    "AND NOT EXISTS (SELECT FROM pg_stat_wal_receiver), "
    "(SELECT max(('x' || substr(name, 1, 8))::bit(32)::int) FROM pg_ls_waldir() WHERE name ~ "
    "'^[0-9A-F]{8}[.]history$') AS newest, "
    "pg_size_bytes(current_setting('wal_segment_size')) AS segment, current_setting('archive_mode') = 'on' AS "
    "archives, "
    "(greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) - '0/0')::bigint AS received, "
    "pg_last_wal_replay_lsn() AS replayed";

// The columns are evaluated in order. The snapshot supplies the epoch; age() reads the next ID when it is called.
constexpr const char* kReplayProgressQuery =
    "SELECT pg_last_wal_replay_lsn() AS replayed, x::text::bigint + age(x::xid) AS next_xid, "
    "pg_is_in_recovery() AS in_recovery FROM pg_snapshot_xmax(pg_current_snapshot()) x";
constexpr int kPollsPerProgress = 16;  // keeps the search of the WAL short after a long replay

// A process that is blocked in a send or in COPY with a program does not accept the signal barrier for which the
// promotion waits. PostgreSQL does not show which one it is, so a longer wait ($1) ends every statement that is as old.
constexpr const char* kTerminateBlockedSessions =
    "SELECT count(pg_terminate_backend(pid)) AS sessions FROM pg_stat_get_activity(NULL) WHERE (wait_event = "
    "'ClientWrite' OR $1::bool AND backend_type = 'client backend' AND state = 'active' AND "
    "query_start < now() - interval '1 s') "
    "AND EXISTS (SELECT FROM pg_stat_get_activity(NULL) WHERE backend_type = 'startup' AND "
    "wait_event = 'ProcSignalBarrier')";
constexpr int kPollsPerBarrierCheck = 64;
constexpr int kPollsPerConflictCheck = 32;
constexpr Duration kConfigurationLoads = 2s;  // counted from the last progress of replay

// Counts the sessions whose commits might not wait, and terminates them if $1 is true.
std::string sessions_question(bool had_no_sync_names) {
  return fmt::format(
      "SELECT count(CASE WHEN $1::bool THEN pg_terminate_backend(pid) ELSE false END) AS sessions FROM "
      "pg_stat_get_activity(NULL) "
      "WHERE backend_type = 'client backend' AND NOT (application_name LIKE 'pgdba%' AND pg_get_userbyid(usesysid) = "
      "current_user) "
      "AND NOT EXISTS (SELECT FROM pg_stat_get_activity(NULL) WHERE backend_type = 'checkpointer' AND {})",
      had_no_sync_names ? "wait_event IN ('CheckpointerMain', 'CheckpointWriteDelay')" : "wait_event_type <> 'LWLock'");
}

// Returns whether `known` has changed.
bool advance(Lsn& known, std::optional<Lsn> current) {
  if (!current || *current <= known) return false;
  known = *current;
  return true;
}

}  // namespace

// A backend reads the catalog at its first use of each function and operator. This does it before a failover needs
// them.
Task<void> Server::rehearse_promotion(BootTime deadline) {
  const std::vector<std::optional<std::string>> nothing(3, std::string());
  (void)co_await db_->query(std::string(kWrongRules), {}, deadline);
  (void)co_await db_->query(kReadyQuestion, nothing, deadline);
  (void)co_await db_->query(kReplayProgressQuery, {}, deadline);
  (void)co_await db_->query(sessions_question(had_no_sync_names_), with(std::string("false")), deadline);
}

// Y6. The closed gate keeps only new sessions out, and only the checkpointer switches the waiting of commits on: when
// it begins, and after a reload when it comes to rest. Its wait event shows that it has begun, or that it rests.
Task<Result<void>> Server::end_sessions_that_would_not_wait(BootTime deadline) {
  const std::string sql = sessions_question(had_no_sync_names_);
  for (const BootTime limit = loop_.after(kCheckpointerAnswers); loop_.now() < deadline;) {
    std::string ends = loop_.now() >= limit ? "true" : "false";
    auto left = co_await query(sql, with(std::move(ends)), deadline);
    if (!left) co_return std::unexpected(std::move(left.error()).context("while promoting"));
    if (left->integer(0, "sessions") == 0) co_return Result<void>{};
    co_await loop_.sleep_for(2ms);
  }
  co_return fail(Errc::timeout,
                 "not promoted: could not terminate sessions whose commits would not wait for a standby");
}

// A failure only leaves the transaction ID boundary unknown.
Task<void> Server::read_replay_progress(uint32_t timeline, BootTime deadline) {
  auto row = co_await query(kReplayProgressQuery, {}, deadline);
  if (!row || !row->boolean(0, "in_recovery").value_or(false)) co_return;
  const auto replayed = row->lsn(0, "replayed");
  const auto next_xid = row->integer(0, "next_xid");
  if (replayed && next_xid) promotion_ = ReplayProgress{timeline, *replayed, static_cast<uint64_t>(*next_xid)};
}

// The question is a small one: it competes with the promotion for the processor. The time limit counts from the last
// progress of replay.
Task<Result<void>> Server::leave_recovery(uint32_t timeline, BootTime deadline) {
  co_await read_replay_progress(timeline, deadline);
  auto asked = co_await query("SELECT pg_promote(false)", {}, deadline);
  if (!asked) co_return std::unexpected(std::move(asked.error()).context("while promoting"));
  open_probe_session();
  const BootTime began = loop_.now();
  const Duration timeout = deadline - began;
  Lsn replayed;
  for (int poll = 1; loop_.now() < deadline; ++poll) {
    if (poll % kPollsPerConflictCheck == 0) (void)co_await unblock_replay(ReplayUnblocking(), deadline);
    if (poll % kPollsPerProgress == 0) co_await read_replay_progress(timeline, deadline);
    if (poll % kPollsPerBarrierCheck == 0 && pg_has(install_.major(), PgFeature::promotion_waits_for_backends)) {
      std::vector<std::optional<std::string>> parameters;
      parameters.emplace_back(loop_.now() > began + 1s ? "true" : "false");
      auto terminated = co_await query(kTerminateBlockedSessions, parameters, deadline);
      if (const int64_t count = terminated ? terminated->integer(0, "sessions").value_or(0) : 0; count > 0)
        log::warning("postgres", "terminated {} session(s) that blocked the promotion", count);
    }
    co_await loop_.sleep_for(2ms);
    auto state = co_await query("SELECT pg_is_in_recovery(), pg_last_wal_replay_lsn() AS replayed", {}, deadline);
    if (!state) co_return std::unexpected(std::move(state.error()).context("while promoting"));
    if (state->text(0, 0).value_or("") == "f") co_return Result<void>{};
    if (advance(replayed, state->lsn(0, "replayed"))) deadline = loop_.after(timeout);
  }
  co_return fail(Errc::timeout, "PostgreSQL is still in recovery");
}

Task<Result<void>> Server::promote(model::PgConfig loaded, uint32_t timeline, BootTime deadline) {
  BootTime limit = std::min(deadline, loop_.after(kConfigurationLoads));
  Lsn replayed;
  std::vector<std::optional<std::string>> wanted;
  wanted.emplace_back(format_ha_config(loaded));
  wanted.emplace_back(std::to_string(loaded.term));
  wanted.emplace_back(format_sync_names(loaded.sync_names));
  for (int poll = 1;; ++poll) {
    auto state = co_await query(kReadyQuestion, wanted, deadline);
    if (!state) co_return std::unexpected(std::move(state.error()).context("while promoting"));
    if (state->text(0, 0).value_or("") == "f") co_return Result<void>{};
    const bool in_force = state->text(0, 1).value_or("") == "t";
    if (in_force && timeline != 0 && state->integer(0, "newest").value_or(0) >= timeline)
      co_return fail(Errc::conflict, fmt::format("not promoted: timeline {} was already started on another node",
                                                 state->integer(0, "newest").value_or(0)));
    if (in_force) {
      if (loaded.sync_names.kind != model::SyncNames::Kind::none) {
        if (auto ended = co_await end_sessions_that_would_not_wait(deadline); !ended) co_return ended;
      }
      const auto segment = static_cast<uint64_t>(state->integer(0, "segment").value_or(0));
      const Lsn received{static_cast<uint64_t>(state->integer(0, "received").value_or(0))};
      const bool archives = state->text(0, "archives").value_or("") == "t";
      std::function<Result<void>()> written = [layout = settings_.layout, segment, received, archives] {
        if (archives) mark_received(layout, segment, received);
        return clear_initdb(layout);
      };
      if (auto cleared = co_await on_files(written); !cleared) co_return cleared;
      co_return co_await leave_recovery(timeline, deadline);
    }
    // The WAL receiver of an unreachable primary is stopped only when replay reaches the end of the WAL.
    const ReplayUnblocking how{.ends_pause = true};
    if (poll % kPollsPerConflictCheck == 0) (void)co_await unblock_replay(how, deadline);
    if (advance(replayed, state->lsn(0, "replayed"))) limit = std::min(deadline, loop_.after(kConfigurationLoads));
    if (loop_.now() >= limit)
      co_return fail(Errc::timeout, "not promoted: PostgreSQL has not loaded its configuration as a primary");
    co_await loop_.sleep_for(2ms);
  }
}

}  // namespace pgdba::pg
