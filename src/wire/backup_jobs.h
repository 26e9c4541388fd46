// The orders of backup jobs and their results (job_protocol.h). backup/job.h describes what each job does.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "wire/job_protocol.h"

namespace pgdba::wire {

// The secrets of a repository, which must not be stored in the dynamic configuration or passed on a command line.
struct BackupKeys {
  Secret s3_key, s3_secret;
  std::string store_ca;  // PEM; empty: the system's
  Secret cipher;         // empty: nothing is encrypted
  Secret authority_key;  // of the CA with which the members authenticate when a replica is read for a backup
  std::string authority;
};
BOOST_DESCRIBE_STRUCT(BackupKeys, (), (s3_key, s3_secret, store_ca, cipher, authority_key, authority))

struct RecoveryTarget {
  enum class Kind : uint8_t { latest, time, lsn, name, backup };  // JSON has their numbers
  Kind kind = Kind::latest;
  WallTime time{};
  Lsn lsn;
  std::string name;  // of pg_create_restore_point, or a backup's label
};
BOOST_DESCRIBE_STRUCT(RecoveryTarget, (), (kind, time, lsn, name))

template <>
struct JsonCodec<RecoveryTarget::Kind> {
  using Kind = RecoveryTarget::Kind;
  static JsonValue write(Kind kind) { return static_cast<int>(kind); }
  static Result<void> read(const JsonValue& json, Kind& out) {
    const auto number = json.as_integer();
    const bool known = number && *number >= 0 && *number <= static_cast<int>(Kind::backup);
    return store_decoded(known ? number : std::nullopt, out, json, "a known kind of recovery target");
  }
};

}  // namespace pgdba::wire

namespace pgdba::wire::jobs {

// A repository that is not, or not yet, the cluster's.
struct NamedRepository {
  BackupPlan plan;
  BackupKeys keys;
};
BOOST_DESCRIBE_STRUCT(NamedRepository, (), (plan, keys))

// Without a plan, the cluster's repository.
struct AnyRepository {
  std::optional<BackupPlan> plan{};
  std::optional<BackupKeys> keys{};
};
BOOST_DESCRIBE_STRUCT(AnyRepository, (), (plan, keys))

// ---- Results

struct UriStyle {
  std::string uri_style;
};
BOOST_DESCRIBE_STRUCT(UriStyle, (), (uri_style))

struct ListedSpan {
  WallTime from{}, to{};
  std::vector<std::string> backups;
  Nullable<std::string> missing;
};
BOOST_DESCRIBE_STRUCT(ListedSpan, (), (from, to, backups, missing))

struct ListedBackup {
  std::string label, type;
  WallTime start{}, stop{};
  Lsn lsn;
  bool abandoned = false;
  uint64_t bytes = 0, stored_bytes = 0;
  bool damaged = false;
};
BOOST_DESCRIBE_STRUCT(ListedBackup, (), (label, type, start, stop, lsn, abandoned, bytes, stored_bytes, damaged))

// See backup/catalog.h. It is also the JSON output of `pgdba backup list`.
struct Listing {
  std::string stanza, postgres;
  uint64_t stored_bytes = 0;
  uint32_t timeline = 0;
  std::vector<std::string> other_stanzas;
  std::optional<std::string> selection;
  std::vector<ListedSpan> restorable;
  std::vector<ListedBackup> backups;
};
BOOST_DESCRIBE_STRUCT(Listing, (),
                      (stanza, postgres, stored_bytes, timeline, other_stanzas, selection, restorable, backups))

struct Damage {
  std::string label;
  std::string member;  // from which the backup was read; empty: unknown
};
BOOST_DESCRIBE_STRUCT(Damage, (), (label, member))

struct BackupTaken : Listing {
  std::string read_from;
  std::optional<Damage> damage;  // the first damaged backup of this run
};
BOOST_DESCRIBE_STRUCT(BackupTaken, (Listing), (read_from, damage))

struct Flushed {
  int64_t xid = 0;  // a transaction whose commit is archived
};
BOOST_DESCRIBE_STRUCT(Flushed, (), (xid))

struct DrillPassed {
  std::string label;
  uint64_t bytes = 0;
  bool commit_verified = true;  // for the command line of 1.0.0
};
BOOST_DESCRIBE_STRUCT(DrillPassed, (), (label, bytes, commit_verified))

struct DrillRecord {
  bool operator==(const DrillRecord&) const = default;
  int64_t at = 0;
  bool ok = false;
};
BOOST_DESCRIBE_STRUCT(DrillRecord, (), (at, ok))

// They are also part of `pgdba.backup` in GET /patroni. Times are in seconds since the epoch.
struct BackupFigures {
  std::optional<int64_t> newest_backup;
  std::optional<bool> newest_damaged;
  std::optional<Damage> damage;
  std::optional<int64_t> newest_wal;
  int64_t gaps = 0;
  uint64_t bytes = 0;
  std::optional<std::string> missing;  // the WAL file at which the newest span ends
  std::optional<DrillRecord> drill;
  std::optional<bool> lasting_gap;  // set by the agent
};
BOOST_DESCRIBE_STRUCT(BackupFigures, (),
                      (newest_backup, newest_damaged, damage, newest_wal, gaps, bytes, missing, drill, lasting_gap))

// See backup::Restored.
struct Staged {
  std::string id;
  std::optional<WallTime> last_transaction;
  std::vector<std::string> warnings;
  bool complete = true;
  std::optional<bool> has_libraries;  // 1.0.0 does not report it
  std::string password_digest;
  std::optional<JsonValue> parameters;
  std::string history;
};
BOOST_DESCRIBE_STRUCT(Staged, (),
                      (id, last_transaction, warnings, complete, has_libraries, password_digest, parameters, history))

struct PasswordDigest {
  std::string password_digest;  // empty: no primary could be queried
};
BOOST_DESCRIBE_STRUCT(PasswordDigest, (), (password_digest))

struct WalDisk {
  uint64_t max_wal_bytes = 0;  // the sum of max_wal_size over the members on this member's disk
};
BOOST_DESCRIBE_STRUCT(WalDisk, (), (max_wal_bytes))

struct UndoneOverrides {
  std::vector<std::string> settings;
};
BOOST_DESCRIBE_STRUCT(UndoneOverrides, (), (settings))

// ---- Orders of the command line

struct Examine : NamedRepository {
  static constexpr std::string_view kJob = "examine";
  using Reply = Nothing;
};
BOOST_DESCRIBE_STRUCT(Examine, (NamedRepository), ())

struct DetectUriStyle : NamedRepository {
  static constexpr std::string_view kJob = "uri_style";
  using Reply = UriStyle;
};
BOOST_DESCRIBE_STRUCT(DetectUriStyle, (NamedRepository), ())

struct Mark {
  static constexpr std::string_view kJob = "mark";
  using Reply = Nothing;
  enum class Step : uint8_t { put, find, remove };
  BOOST_DESCRIBE_NESTED_ENUM(Step, put, find, remove)
  static constexpr Renamed kRenamed{"directory", "folder"};
  std::string directory, word;
  Step step = Step::put;
};
BOOST_DESCRIBE_STRUCT(Mark, (), (directory, word, step))

struct CreateStanza : NamedRepository {
  static constexpr std::string_view kJob = "create";
  using Reply = Nothing;
};
BOOST_DESCRIBE_STRUCT(CreateStanza, (NamedRepository), ())

struct Settle : AnyRepository {
  static constexpr std::string_view kJob = "settle";
  using Reply = Nothing;
};
BOOST_DESCRIBE_STRUCT(Settle, (AnyRepository), ())

struct ReadKeys {
  static constexpr std::string_view kJob = "keys";
  using Reply = BackupKeys;
  std::optional<std::vector<std::string>> proofs{};  // see backup/key_access.h
};
BOOST_DESCRIBE_STRUCT(ReadKeys, (), (proofs))

struct ListBackups : AnyRepository {
  static constexpr std::string_view kJob = "catalog";
  using Reply = Listing;
  std::optional<uint32_t> timeline{};  // the primary's, if the archive has a higher one
};
BOOST_DESCRIBE_STRUCT(ListBackups, (AnyRepository), (timeline))

struct TakeBackup {
  static constexpr std::string_view kJob = "backup";
  using Reply = BackupTaken;
  bool full = false;
};
BOOST_DESCRIBE_STRUCT(TakeBackup, (), (full))

struct Flush {
  static constexpr std::string_view kJob = "flush";
  using Reply = Flushed;
};

struct Drill {
  static constexpr std::string_view kJob = "drill";
  using Reply = DrillPassed;
  int64_t xid = 0;  // see Flushed
};
BOOST_DESCRIBE_STRUCT(Drill, (), (xid))

struct RecordDrill {
  static constexpr std::string_view kJob = "drilled";
  using Reply = Nothing;
  std::optional<bool> ok{};  // none: the restore test did not run
};
BOOST_DESCRIBE_STRUCT(RecordDrill, (), (ok))

struct CheckMovable {
  static constexpr std::string_view kJob = "movable";
  using Reply = Nothing;
  std::string postgres;             // the backup's major version
  std::optional<uint64_t> bytes{};  // that must be free
};
BOOST_DESCRIBE_STRUCT(CheckMovable, (), (postgres, bytes))

struct Stage : NamedRepository {
  static constexpr std::string_view kJob = "stage";
  using Reply = Staged;
  static constexpr Renamed kRenamed{"target", "moment"};
  std::string label;
  RecoveryTarget target;
  uint32_t timeline = 0;                    // 0: the newest in the archive
  std::optional<std::string> new_stanza{};  // for the restored data
};
BOOST_DESCRIBE_STRUCT(Stage, (NamedRepository), (label, target, timeline, new_stanza))

struct DigestPasswords {
  static constexpr std::string_view kJob = "password_digest";
  using Reply = PasswordDigest;
};

struct Discard {
  static constexpr std::string_view kJob = "discard";
  using Reply = Nothing;
  std::optional<bool> kept{};  // also the data from before the restore
};
BOOST_DESCRIBE_STRUCT(Discard, (), (kept))

struct KeepOrigin : NamedRepository {
  static constexpr std::string_view kJob = "origin";
  using Reply = Nothing;
  std::string label;    // of the backup from which the cluster is restored
  std::string history;  // of the new timeline
};
BOOST_DESCRIBE_STRUCT(KeepOrigin, (NamedRepository), (label, history))

// The agent performs this one itself (agent/replacement.h).
struct Replace {
  static constexpr std::string_view kJob = "replace";
  using Reply = bool;
  std::string id;  // of the staged data
  std::vector<std::string> members;
  JsonValue patch;  // of the dynamic configuration
};
BOOST_DESCRIBE_STRUCT(Replace, (), (id, members, patch))

using BackupOrder =
    std::variant<Examine, DetectUriStyle, Mark, CreateStanza, Settle, ReadKeys, ListBackups, TakeBackup, Flush, Drill,
                 RecordDrill, CheckMovable, Stage, DigestPasswords, Discard, KeepOrigin, Replace>;

// ---- Orders that only the member's own agent gives

struct Serve {
  static constexpr std::string_view kJob = "serve";
  using Reply = Nothing;
};

struct Survey {
  static constexpr std::string_view kJob = "survey";
  using Reply = BackupFigures;
};

struct RecordStanza {
  static constexpr std::string_view kJob = "record_stanza";
  using Reply = Nothing;
};

struct MeasureWalDisk {
  static constexpr std::string_view kJob = "wal_disk";
  using Reply = WalDisk;
};

struct UndoOverrides {
  static constexpr std::string_view kJob = "undo_overrides";
  using Reply = UndoneOverrides;
  std::optional<int64_t> since{};  // when postgresql.auto.conf last had none, in seconds since the epoch
};
BOOST_DESCRIBE_STRUCT(UndoOverrides, (), (since))

struct CloneBackup {
  static constexpr std::string_view kJob = "clone";
  using Reply = Nothing;
};

struct CloneOrigin {
  static constexpr std::string_view kJob = "clone_origin";
  using Reply = Nothing;
  std::string conn_url;  // of the leader
};
BOOST_DESCRIBE_STRUCT(CloneOrigin, (), (conn_url))

}  // namespace pgdba::wire::jobs
