// The supported major versions of PostgreSQL, and what differs between them. No other file compares a version with a
// number. To support a new version, add a release and its features here, and a part to `make long-versions`.
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <string_view>

#include "base/error.h"

namespace pgdba {

struct PgRelease {
  int major;
  std::string_view end_of_life;  // the date of the last minor release
  std::string_view pgbackrest;   // the version that it needs; empty: not known
};

inline constexpr auto kPgReleases = std::to_array<PgRelease>({
    {13, "2025-11-13", ""},
    {14, "2026-11-12", ""},
    {15, "2027-11-11", ""},
    {16, "2028-11-09", ""},
    {17, "2029-11-08", ""},
    {18, "2030-11-14", ""},
    {19, "2031-11-13", "2.60"},
});
inline constexpr int kOldestMajor = kPgReleases.front().major;
inline constexpr int kNewestMajor = kPgReleases.back().major;

// The value of each feature is the first major version that has it.
enum class PgFeature : uint8_t {
  wal_keep_size = 13,

  idle_session_timeout = 14,
  replay_pause_state = 14,  // pg_get_wal_replay_pause_state()
  restore_command_reload = 14,
  session_attrs_primary_standby = 14,  // values of libpq's target_session_attrs
  sql_function_bodies = 14,            // BEGIN ATOMIC and pg_get_function_sqlbody()
  two_phase_slots = 14,

  archive_library = 15,
  database_collation_version = 15,
  pg_upgrade_no_sync = 15,
  subscription_error_counts = 15,  // pg_stat_subscription_stats
  upgrade_keeps_tablespace_oids = 15,

  hba_include = 16,
  no_promote_trigger_file = 16,
  rewind_without_checkpoint = 16,  // pg_rewind sees the source's new timeline right after a promotion
  slot_conflicting_column = 16,

  checkpointer_statistics = 17,  // moved out of pg_stat_bgwriter
  event_triggers_setting = 17,
  failover_slots = 17,
  restore_transaction_size = 17,  // pg_restore --transaction-size
  slot_invalidation_reason = 17,
  transaction_timeout = 17,
  upgrade_keeps_logical_replication = 17,  // slots and subscriptions, if the old version has this

  checksums_by_default = 18,
  max_active_replication_origins = 18,  // before, max_replication_slots limits them
  upgrade_keeps_statistics = 18,

  conflict_detection_slot = 19,   // pg_conflict_detection, which PostgreSQL manages
  dynamic_logical_decoding = 19,  // logical slots work with wal_level = replica
  halved_lock_table = 19,         // the same capacity needs twice the max_locks_per_transaction
  no_radius = 19,
  promotion_waits_for_backends = 19,  // each of them must accept a signal barrier
  wide_multixact_offsets = 19,        // pg_upgrade rewrites pg_multixact
};

constexpr bool pg_has(int64_t major, PgFeature feature) {
  return major >= static_cast<int64_t>(feature);
}

// Whether an upgrade between these versions introduces the feature.
constexpr bool pg_gains(int64_t from, int64_t to, PgFeature feature) {
  return !pg_has(from, feature) && pg_has(to, feature);
}

constexpr int default_max_locks_per_transaction(int major) {
  return pg_has(major, PgFeature::halved_lock_table) ? 128 : 64;
}

// WAL identifies its version by XLOG_PAGE_MAGIC.
struct PgWalFormat {
  uint16_t overwrite_contrecord_flag;  // XLP_FIRST_IS_OVERWRITE_CONTRECORD
  size_t checkpoint_size;              // of struct CheckPoint
  size_t checkpoint_next_xid;          // the offset of nextXid in it
};

constexpr PgWalFormat pg_wal_format(uint16_t page_magic) {
  constexpr uint16_t kMagicOf18 = 0xD118;
  return page_magic > kMagicOf18 ? PgWalFormat{0x0004, 96, 32} : PgWalFormat{0x0008, 88, 24};
}

// Null if the version is not supported.
const PgRelease* find_pg_release(int major);
std::string supported_pg_versions();  // "13 to 19"

// For a command that creates or converts data. Fails if the version is newer than kNewestMajor.
Result<void> check_known_pg_version(int major);
// For existing data. Empty unless the version is newer than kNewestMajor.
std::string unknown_pg_version_warning(int major);

}  // namespace pgdba
