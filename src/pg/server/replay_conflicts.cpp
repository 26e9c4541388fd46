// Ends the pauses and recovery conflicts that keep a standby from taking part in a change of the primary.
#include <fmt/format.h>

#include "base/postgres_versions.h"
#include "net/log.h"
#include "pg/server/server.h"

namespace pgdba::pg {

Task<Result<bool>> Server::unblock_replay(ReplayUnblocking how, BootTime deadline) {
  const char* paused = pg_has(install_.major(), PgFeature::replay_pause_state)
                           ? "pg_get_wal_replay_pause_state() <> 'not paused'"
                           : "pg_is_wal_replay_paused()";
  auto state = co_await query(
      fmt::format("SELECT CASE WHEN pg_is_in_recovery() THEN CASE WHEN {} THEN pg_wal_replay_resume()::text END ELSE "
                  "'primary' END, "
                  "(SELECT wait_event_type IN ('Lock', 'BufferPin') OR wait_event = 'BufferCleanup' "
                  "OR wait_event LIKE 'RecoveryConflict%' "
                  "FROM pg_stat_get_activity(NULL) WHERE backend_type = 'startup')",
                  how.ends_pause ? paused : "false"),
      {}, deadline);
  if (!state) co_return std::unexpected(state.error());
  if (state->text(0, 0).value_or("") == "primary") co_return false;
  if (state->text(0, 1).value_or("") != "t") co_return true;
  const char* interrupt =
      how.cancels_queries ? "CASE WHEN state = 'active' THEN pg_cancel_backend(pid) ELSE pg_terminate_backend(pid) END"
                          : "pg_terminate_backend(pid)";
  auto interrupted = co_await query(
      fmt::format("SELECT count({}) AS sessions FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> "
                  "pg_backend_pid() AND state <> 'idle' "
                  "AND NOT (application_name LIKE 'pgdba%' AND usename = current_user)",
                  interrupt),
      {}, deadline);
  if (!interrupted) co_return std::unexpected(interrupted.error());
  if (const int64_t count = interrupted->integer(0, "sessions").value_or(0); count > 0)
    log::warning("postgres", "interrupted {} session(s) because a recovery conflict delayed the leader change", count);
  co_return true;
}

}  // namespace pgdba::pg
