// One reading of this node's PostgreSQL: its data directory, its processes, and what its own queries answered.
//
// pg/ and guardian/ measure it, ha/ decides on it, sim/ makes it up. Everything that could not be read is nullopt;
// nothing is remembered from an earlier reading.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "base/lsn.h"
#include "base/time.h"
#include "model/cluster.h"
#include "model/newcomer.h"
#include "model/slots.h"
#include "model/subscription.h"

namespace pgdba::model {

enum class DataDir {
  empty,     // absent or empty
  unusable,  // a mark says so (half-made clone, interrupted rewind or initdb), or pg_control cannot be read
  present,
};

enum class PgProcess {
  stopped,   // no postmaster of this data directory
  starting,  // a postmaster that does not answer queries yet
  running,
  stopping,  // told to stop, not gone
};

enum class ControlState { unknown, shut_down, shut_down_in_recovery, shutting_down, in_crash_recovery, in_archive_recovery, in_production };

// pg_controldata.
struct ControlFile {
  uint64_t system_id = 0;
  ControlState state = ControlState::unknown;
  uint32_t timeline = 0;  // of the latest checkpoint
  Lsn checkpoint;         // start of the latest checkpoint record
  bool checksums = false;
};

// synchronous_standby_names, as far as we write it.
struct SyncNames {
  enum class Kind { none, any, first };
  Kind kind = Kind::none;
  int count = 0;                 // how many must have flushed
  std::set<std::string> names;   // may hold kSyncPlaceholder
  bool operator==(const SyncNames&) const = default;
};

// A row of pg_stat_replication.
struct ReplicationRow {
  int pid = 0;
  std::string application_name;
  std::string client_addr;  // empty: unix socket
  std::string state;        // "streaming", "catchup", "startup", "backup"
  std::string sync_state;   // "async", "potential", "sync", "quorum"
  Lsn sent, write, flush, replay;
  std::string usename;      // these two are only shown
  int sync_priority = 0;
  bool operator==(const ReplicationRow&) const = default;
};

// PgConfig::upstream_member of a standby leader. A remote standby stands in for an absent primary, and has no slot for us.
inline constexpr const char* kRemotePrimary = "the remote primary";
inline constexpr const char* kRemoteStandby = "a remote standby";
inline bool is_remote_source(const std::string& name) {
  return name == kRemotePrimary || name == kRemoteStandby;
}

// What this node's PostgreSQL is meant to be configured as, beside the parameters that come from the dynamic
// configuration. ApplyConfig writes all of it; `loaded` in LocalPg tells what the running server has taken.
struct PgConfig {
  enum class Upstream {
    frozen,   // no conninfo, failing restore_command that reports `freeze_nonce`: nothing can stream in
    none,     // no conninfo; an ordinary start or a primary
    member,   // streams from `upstream_member`
    archive,  // no conninfo; replays WAL with the member's restore_command
    remote,   // a standby leader: streams from `upstream_conn_url`, if any, with the settings of `standby_cluster`
  };
  Upstream upstream = Upstream::frozen;
  std::string upstream_member;
  std::string upstream_conn_url;  // postgres://host:port/… as the member key says
  std::string freeze_nonce;
  SyncNames sync_names;
  bool gate_closed = true;  // pg_hba rejects every client but ours and replication
  Term term = 0;            // pgdba.term; 0 on a standby
  bool awaits_timeline = false;  // clients wait until this standby has flushed the first WAL of its leader's new timeline
  // PostgreSQL reveals the end of the archive only by waiting for the rest of wal_retrieve_retry_interval, which a slow restore_command exceeds.
  bool long_retry_interval = false;
  std::string starts{};          // pgdba.starts; empty except on a primary that accepts clients
  std::string standby_slots{};   // synchronized_standby_slots; likewise
  bool operator==(const PgConfig&) const = default;
};

// What a running server answered to the one observation query.
struct PgAnswers {
  BootTime asked_at{};      // before the query was sent
  bool in_recovery = true;
  uint32_t timeline = 0;    // of the last record written (primary) or of the last valid record received or replayed
  Lsn insert_lsn;           // primary: end of WAL inserted; else 0
  Lsn flush_lsn;            // primary: flushed; standby: flushed by the walreceiver or replayed, whichever is further
  Lsn replay_lsn;
  // Standby: it has come to the end of the WAL on its disk since its postmaster started (W4). Without this its
  // position is not known, however far `flush_lsn` is.
  bool wal_exhausted = false;
  // Standby: the WAL after `replay_lsn` continues in another segment (R7). Known without a stream, and at a fork.
  bool incomplete_record = false;
  std::string streaming_from;     // member name whose walsender feeds our walreceiver; empty: no walreceiver streams
  uint32_t streaming_timeline = 0;
  int receiver_pid = 0;           // of the walreceiver; 0: there is none
  bool replay_paused = false;
  bool replay_in_conflict = false;  // replay waits for a session on this standby
  bool replay_delayed = false;      // replay waits for recovery_min_apply_delay
  // Standby: PostgreSQL has paused the replay, because the primary has more of one of the settings of which no standby may have less.
  // It cannot be resumed or promoted as it is; a restart takes the greater values.
  bool outgrown = false;
  // Standby: the nonce for which the freeze is proved (W3): the startup process has called the probe with it twice for one
  // segment, and since then has found nothing more to read, with no walreceiver (it waits for the retry interval, or came
  // back for that segment twice more at an unchanged replay LSN). Empty: not proved.
  std::string frozen_nonce;
  std::vector<ReplicationRow> replication;
  std::vector<Slot> slots;
  std::set<std::string> vanished_slots;     // recorded as made or adopted, but not among `slots`
  bool syncs_slots = false;                 // sync_replication_slots is on
  std::vector<Subscription> subscriptions;  // of a primary
  // Standby: nothing more to read was found here, in the archive or at the upstream, since it came to `flush_lsn`.
  bool starved = false;
  bool recovery_active = false;   // the startup process is not in the interval between two attempts to find WAL
  Lsn redo_lsn;                   // the server keeps WAL from here on for itself; 0: not known
  bool has_archive = false;       // a restore_command is in force
  bool archive_needs_restart = false;  // PostgreSQL 13: the configured restore_command is not the one in force
  int weak_commit_settings = 0;   // roles and databases configured with synchronous_commit below on
  int client_sessions = 0;        // client backends that are not ours
  int client_transactions = 0;    // of these, inside a transaction
  bool pooler_auth_present = false;  // primary: the pooler's role and function are as pg/sql/users.cpp makes them
  std::map<uint32_t, Lsn> timeline_ends;  // primary: where its history leaves each ancestor; empty until that file was read
  std::optional<WallTime> started;        // pg_postmaster_start_time()

  // Shown in REST and in the member key; nothing is decided on them.
  int server_version = 0;                   // 150020
  Lsn written_lsn;                          // standby: written by the walreceiver or replayed, whichever is further
  Lsn upstream_end_lsn;                     // standby: the walreceiver's latest_end_lsn; 0 without one
  std::optional<WallTime> replay_timestamp;  // pg_last_xact_replay_timestamp()
  std::map<std::string, ValueChange> pending_restart;  // settings that wait for a restart
  std::vector<std::string> commits_awaiting_standby;  // each has the same text in every reading while it waits
  bool sessions_await_wal_write = false;
  std::string not_archived;                 // primary: the segment at which archive_command fails; empty: it does not
};

// A WAL record that precedes a start of a primary: the end of a recovery, or a shutdown checkpoint.
struct StartRecord {
  uint32_t timeline = 0;
  Lsn end;
  std::optional<uint64_t> next_xid;
};

// The part of a running primary's WAL to search for such records.
struct StartSearch {
  uint32_t timeline = 0;
  std::map<uint32_t, Lsn> timeline_ends;
  Lsn from;
  Lsn replayed;  // where its recovery ended; 0: it needed none
  Lsn flushed;
};

struct LocalPg {
  BootTime measured_at{};
  DataDir data = DataDir::empty;
  std::string unusable_why;
  std::optional<ControlFile> control;
  bool standby_signal = false;
  bool novote = false;                              // the durable mark of a fresh or re-made data directory (W9)
  // That mark is a clone's or rewind's, not a PANIC's: the data is whole, only no leader has confirmed it yet.
  bool fresh_copy = false;
  // An initdb of ours made it and it has never been written to since: it holds nothing of anybody's, whatever became of the
  // cluster that it was made for.
  bool pristine = false;
  // The roles of the cluster are still to be made in it, whoever has led since: without them nobody can clone.
  bool users_missing = false;
  // Why the bootstrap that this member has begun failed for good, until what it left is cleaned up. Empty: none did.
  std::string bootstrap_failed;
  std::map<uint32_t, std::string> timeline_nonces;  // timeline -> nonce, as this data directory remembers (R1)
  std::map<uint32_t, Lsn> timeline_starts;          // timeline -> LSN where it begins, from the local history files; 1 -> 0
  std::set<uint32_t> history_files;                 // the timelines that have a history file or a stub (R4)

  Newcomer newcomer;  // what is here and pgdba has not made

  PgProcess process = PgProcess::stopped;
  bool guardian_alive = false;
  // G1: every process of the last postmaster is gone and nothing is attached to its shared memory.
  bool all_dead = true;
  uint64_t incarnation = 0;        // changes with each postmaster; 0: none has been seen
  bool exit_unexpected = false;    // the last postmaster ended although nobody here had told it to
  bool exit_after_panic = false;   // its log says PANIC on an fsync or write of WAL (H4)
  int restore_command_pid = 0;     // known only while a standby leader starts from its archive; 0: none
  int crashed_pid = 0;             // the child process whose crash stopped it; 0: none; -1: not identified
  // End of the last valid record on disk and its timeline. Stopped: after MeasureWal. Stopping: when pg_control says "shut
  // down", which it says after the last backend has gone and the shutdown record is on disk.
  std::optional<Position> wal_end;

  PgConfig on_disk;                // what the files say
  std::optional<PgConfig> loaded;  // what the running server has taken; nullopt: not running or did not answer
  std::optional<PgAnswers> answers;
  bool query_timed_out = false;    // the server runs, but the last observation query got no answer in time
  // The server runs and answers, but refuses the agent's login or query: roles, databases or connection slots are the
  // cause. Nothing suggests that the server is faulty.
  bool access_refused = false;
  bool pending_restart_outdated = false;  // it has not been read since the parameters last changed

  // Of a server that is not stopped. Without a response, the files decide. A running primary has standby.signal too
  // (G2), so pg_control is also checked.
  [[nodiscard]] bool may_be_primary() const {
    if (answers) return !answers->in_recovery;
    const bool in_production = control && control->state == ControlState::in_production;
    return !standby_signal || ((query_timed_out || access_refused) && in_production);
  }
};

// What this member knows of its cluster, on its disk beside the data directory: all that is left when etcd's data is lost and
// every agent was restarted. Members are never taken out: who was away when another one came knows only older ones.
struct ClusterRecord {
  uint64_t system_id = 0;
  Term term = 0;       // the newest seen, and who led in it
  std::string leader;
  std::set<std::string> members;
  std::map<uint32_t, TimelineRecord> timelines;
  Position acknowledged{};  // as the primary, this member could acknowledge commits up to here (R9); timeline 0: none
  bool operator==(const ClusterRecord&) const = default;
};

// The local record outside PGDATA that says: this member is freezing or frozen (4.3 step 1). Survives everything.
struct FreezeRecord {
  Term term = 0;
  std::string leader;
  uint64_t etcd_cluster_id = 0;
  std::string nonce;
  bool operator==(const FreezeRecord&) const = default;
};

}  // namespace pgdba::model
