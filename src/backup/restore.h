// Chooses the backup for a recovery target, and restores it into a directory with pgBackRest.
#pragma once

#include <string>
#include <vector>

#include "backup/recovery_target.h"
#include "backup/repository.h"
#include "backup/span.h"
#include "pg/settings.h"

namespace pgdba::backup {

// The newest backup from which the WAL leads to `target`. `grows`: the cluster has just archived all that it has, so
// the last span reaches until now. invalid: nothing leads there; the text says what can be restored.
Result<std::string> choose_backup(const RecoveryTarget& target, const std::vector<Backup>& backups,
                                  const std::vector<Span>& spans, bool grows);

// For a backup that the user has named. invalid: recovery from it cannot reach the target.
Result<void> check_backup_reaches(const Backup& backup, const RecoveryTarget& target);

// "2026-12-24 15:59 +0100 to …; …"
std::string describe(const std::vector<Span>& spans);

struct RestoreOrder {
  std::string label;
  RecoveryTarget target;
  std::string data_dir;             // empty or missing
  uint32_t timeline = 0;            // the timeline whose history is followed; 0: the newest in the archive
  bool replay_tablespaces = false;  // CREATE TABLESPACE may be replayed if its location is empty
};
std::vector<std::string> restore_arguments(const RestoreOrder& order);
// Restores only the files; PostgreSQL has yet to replay the WAL. pg_tblspc is left protected (tablespace_guard.h).
Result<void> restore_files(Runner& runner, const Repository& repository, const RestoreOrder& order,
                           const Runner::Progress& progress);

// The properties of the cluster that the restored server will bootstrap.
struct NewHome {
  std::string bin_dir, socket_dir;
  std::vector<pg::Login> roles;          // the superuser first
  std::string more_sql{};                // rows that it returns are warnings
  std::vector<std::string> neighbors{};  // the original cluster's data directories on this host
  std::string configuration{};           // postgresql.conf of the member whose data is replaced; empty: a new cluster
};
struct Restored {
  std::optional<WallTime> last_transaction;
  wire::JsonValue parameters;  // what its cluster had by `cluster config set`, but for its archive
  std::string history;         // the history file of the timeline that it has begun
  std::vector<std::string> warnings{};
  bool complete = true;        // false: WAL is missing, or a database or tablespace is unusable; a warning says which
  bool has_libraries = false;  // in shared_preload_libraries
};
// Turns an empty directory into a stopped server that has reached the recovery target and belongs to no cluster.
// not_found: the archive ends before the target.
Result<Restored> restore_server(Runner& runner, const Repository& repository, const RestoreOrder& order,
                                const NewHome& home, const Say& say);
// This data, or data that it descends from, came out of that stanza. Its WAL would mix with that of the cluster which
// it came from.
bool was_restored_from(const std::string& data_dir, const std::string& stanza);
Result<void> note_restored_from(const std::string& data_dir, const std::string& stanza);
// For a member that is going to be a replica of the restored data.
Result<void> keep_origin(const pg::Layout& layout, const wire::jobs::KeepOrigin& order);

// How much of a backup or restore is done, from pgbackrest's output so far: "… (8KB, 43.21%)". 0: it does not say yet.
int percent_in(std::string_view output);

}  // namespace pgdba::backup
