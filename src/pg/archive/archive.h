// WAL that this member's PostgreSQL wrote as a primary and had not archived when it stopped being one.
//
// Only a primary archives (archive_mode=on). A standby neither archives nor keeps the segments that are still marked
// .ready, and the new primary, which streamed them, marks them .done. They would never be archived, and point-in-time
// recovery could not cross the gap. So before a former primary is started as a standby, rewound or cloned again, the
// segments marked .ready are set aside here, and the agent runs archive_command for them in the background.
//
//   <state_dir>/unarchived/                 the files; tools that look for archive_status beside the file find it
//   <state_dir>/unarchived/archive_status/  NAME.ready for each
//
// Invariant: a file is complete and durable in `unarchived` before PostgreSQL's status file becomes .done. It is
// removed when the command has succeeded, when restore_command returns the same bytes, or after kKept, which is logged.
//
// On one file system nothing is copied: the segment moves, and a symbolic link in pg_wal stands for it, which
// PostgreSQL follows, and never recycles (it takes such a link for one to an archive). So the disk holds each segment
// once.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <vector>

#include "base/error.h"
#include "base/time.h"
#include "model/local.h"
#include "net/loop.h"
#include "net/task.h"
#include "pg/layout.h"

namespace pgdba::pg {

class Server;

// Then a segment that archive_command refuses is given up: the disk is needed for the living.
inline constexpr Duration kKept = 7 * 24h;

// The next use of pg_wal: a standby only reads the existing files, but pg_rewind also writes to them.
enum class NextUse { read, written };
// Sets everything aside that is marked .ready, and gives the names. Blocking. What has failed is marked .ready as
// before.
Result<std::vector<std::string>> set_wal_aside(const Layout& layout, NextUse next);
// So that a disk which is full by then has it already.
void make_folder_aside(const Layout& layout);
// Makes files again of the links that stand in pg_wal for what was set aside. Blocking.
Result<void> put_wal_back(const Layout& layout);
bool has_ready_wal(const Layout& layout);  // in pg_wal, of which PostgreSQL itself may take care

// In the order in which they are needed: histories, then segments by their names.
std::vector<std::string> unarchived(const Layout& layout);
Result<void> forget_unarchived(const Layout& layout, const std::string& name);  // it is archived, or given up

// "%p" and "%f" replaced as PostgreSQL does.
std::string fill_command(std::string_view command, std::string_view path, std::string_view file);

// Archives what was set aside, one file after the other, for as long as it runs. A file that the command refuses holds
// up no other one.
class Archiver {
 public:
  explicit Archiver(Server& server);
  Archiver(const Archiver&) = delete;
  Archiver& operator=(const Archiver&) = delete;

  Task<void> run();  // until canceled; a running command continues, and the next agent waits for it

  // Where the cluster's WAL ends, while it is in the standby term of a demotion (demoted_wal.h).
  void set_demoted_at(std::optional<model::Position> end) { demoted_at_ = end; }
  // Before a start as a standby. Without a remote host, it waits a limited time until the segment is archived.
  Task<void> archive_demoted_wal();

  struct Standing {
    int waiting = 0;
    std::string problem;  // of the last command that failed
  };
  [[nodiscard]] const Standing& standing() const { return standing_; }

 private:
  Task<Result<void>> archive(std::string name);
  Task<Result<void>> run_command(std::string name, std::string command);
  Task<bool> is_archived(std::string name);
  Task<void> wait_for_the_last_agents();
  Task<bool> one_round(std::vector<std::string> names);
  void give_up_old(const std::vector<std::string>& names);

  Server& server_;
  net::Event due_;
  Standing standing_;
  std::optional<model::Position> demoted_at_;
  std::set<std::string> refused_;  // tried after the others
};

}  // namespace pgdba::pg
