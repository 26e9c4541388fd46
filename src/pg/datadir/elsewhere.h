// The parts of a data directory that are stored outside of it: tablespaces, and a pg_wal on another disk.
//
// Other servers may use the same directories: the nodes of one machine, a copy of the data directory, a second cluster,
// or any host that mounts the same storage. PostgreSQL's files do not identify their server (the nodes of a cluster
// have the same pages), and a stopped server cannot be queried. Hence the invariant: outside of its data directory, a
// member deletes only what it has written itself. It recognizes such a directory by its key, which is in the
// directory's name or in a token file inside it. Everything else is kept, the log explains how to remove it, and the
// next copy uses a sibling directory.
//
// If nodes share a machine (Settings::create_tablespace is off), a clone's directories are in the member's state_dir,
// and tablespaces cannot be created, because replay would point every node to the primary's directory. All functions
// block.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/error.h"
#include "pg/layout.h"
#include "pg/settings.h"

namespace pgdba::pg {

// "pgdba-" and 16 digits, derived from the host name and the path and inode of state_dir. A copy of the directories has
// a different key.
std::string member_key(const Layout& layout);

// Where the links of the data directory lead to: tablespaces, and a pg_wal elsewhere.
std::vector<std::string> folders_elsewhere(const Layout& layout);

// Removes the linked directories that certainly belong to this member. Returns the others.
Result<std::vector<std::string>> remove_elsewhere(const Layout& layout);
// A message that lists the directories kept by remove_elsewhere() and what to do about them; empty if there are none.
// It suggests no deletion if the members share a machine, because the leader uses those directories.
std::string describe_left(const std::vector<std::string>& left, bool shared_machine);

// Returns an empty directory for a job to fill: `wanted` if it is missing, empty or was filled by this member;
// otherwise <wanted>.<key>, or <wanted>/<key> if no sibling can be created. A path inside a server's data directory or
// state_dir is replaced by state_dir/elsewhere/<label>. denied: it cannot be created.
Result<std::string> take_folder(const Layout& layout, const std::string& wanted, std::string_view label);
// Writes the token to directories that this member has just filled.
Result<void> sign_elsewhere(const Layout& layout, const std::vector<std::string>& directories);
// Before pg_rewind: returns the directories that this member owns. pg_rewind deletes files that its source lacks, so
// their tokens must be written again. invalid: one of them contains another member's directory, so pg_rewind must not
// run.
Result<std::vector<std::string>> own_elsewhere(const Layout& layout);

// Removes what PostgreSQL has created in a WAL directory. The token and other files remain.
Result<void> remove_wal_files(const std::string& directory);

// The WAL directory, recorded in state_dir because the operator may empty the data directory, including the link. Empty
// if the WAL is inside the data directory.
std::string remembered_waldir(const Layout& layout);
Result<void> remember_waldir(const Layout& layout);

// Lets the server create tablespaces, or not: then pg_tblspc has no write permission, and CREATE TABLESPACE fails
// before anything is in it. `recovering`: WAL may be replayed that creates once more what is there, so links that were
// made that way keep it open; no client is let in meanwhile.
Result<void> allow_tablespaces(const Layout& layout, bool allowed, bool recovering);

// The mount points below a directory. They do not belong to it and cannot be removed with it.
std::vector<std::string> mounted_below(const std::string& directory);

// The arguments for pg_basebackup or initdb: `options`, with external directories replaced by ones that may be filled.
// `tablespaces`: of the source. An external pg_wal keeps its location.
struct SourceTablespace {
  std::string oid;
  std::string location;
};
Result<std::vector<std::string>> with_own_folders(const Settings& settings, const std::vector<std::string>& options,
                                                  const std::vector<SourceTablespace>& tablespaces);

}  // namespace pgdba::pg
