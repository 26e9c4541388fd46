// Which backup leads to a point in time, and pgBackRest's restore of it into a folder.
#pragma once

#include <string>
#include <vector>

#include "backup/moment.h"
#include "backup/repository.h"
#include "backup/span.h"
#include "pg/settings.h"

namespace pgdba::backup {

// The newest backup from which the WAL leads to `moment`. `grows`: the cluster has just archived all that it has, so
// the last span reaches until now. invalid: nothing leads there; the text says what can be restored.
Result<std::string> choose_backup(const Moment& moment, const std::vector<Backup>& backups,
                                  const std::vector<Span>& spans, bool grows);

// For a backup that the user has named. invalid: recovery from it cannot reach the target.
Result<void> check_backup_reaches(const Backup& backup, const Moment& moment);

// "2026-12-24 15:59 +0100 to …; …"
std::string describe(const std::vector<Span>& spans);

struct RestoreOrder {
  std::string label;
  Moment moment;
  std::string data_dir;   // empty or missing
  uint32_t timeline = 0;  // the timeline whose history is followed; 0: the newest in the archive
};
std::vector<std::string> restore_arguments(const RestoreOrder& order);
// The files only: PostgreSQL has the WAL still to replay.
Result<void> restore_files(Runner& runner, const Repository& repository, const RestoreOrder& order,
                           const Runner::Progress& progress);

// What the restored server needs of the cluster that it is going to begin.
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
  bool complete = true;  // false: WAL is missing, or a database or tablespace is unusable; a warning says which
};
// From an empty folder to a stopped server that has reached the moment and that nobody owns. not_found: the archive
// ends before it.
Result<Restored> restore_server(Runner& runner, const Repository& repository, const RestoreOrder& order,
                                const NewHome& home, const Say& say);
// This data, or data that it descends from, came out of that stanza. Its WAL would mix with that of the cluster which
// it came from.
bool was_restored_from(const std::string& data_dir, const std::string& stanza);
Result<void> note_restored_from(const std::string& data_dir, const std::string& stanza);
// For a member that is going to be a replica of the restored data. `order`: that of job.h's origin_job().
Result<void> keep_origin(const pg::Layout& layout, const wire::JsonValue& order);

// How much of a backup or restore is done, from pgbackrest's output so far: "… (8KB, 43.21%)". 0: it does not say yet.
int percent_in(std::string_view output);

}  // namespace pgdba::backup
