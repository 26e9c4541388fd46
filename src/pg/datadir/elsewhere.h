// What a data directory keeps elsewhere: tablespaces, and a pg_wal on another disk.
//
// Other servers may use the same folders: the nodes of one machine, a copy of the data directory, a second cluster,
// whoever mounts the same storage. PostgreSQL's files do not tell them apart (the nodes of a cluster have the same
// pages there), and a server that is stopped cannot be asked. Hence the invariant: outside of its data directory a
// member deletes only what it has put there itself. It knows such a folder by its own key, which is the folder's name
// or stands in a token in it. All else stays, the log says what and how to remove it, and the next copy goes into a
// folder beside it.
//
// Where nodes share a machine (Settings::create_tablespace is off) the folders of a clone lie in the member's
// state_dir, and nobody can create a tablespace: replay would point every node to the primary's folder. All of it is
// blocking.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/error.h"
#include "pg/layout.h"
#include "pg/settings.h"

namespace pgdba::pg {

// "pgdba-" and 16 digits. Made of the host's name, state_dir's path and its inode: whoever copies the folders gets
// another.
std::string member_key(const Layout& layout);

// Where the links of the data directory lead to: tablespaces, and a pg_wal elsewhere.
std::vector<std::string> folders_elsewhere(const Layout& layout);

// Removes what is certainly this member's of the folders that the data directory leads to. Comes back with the others.
Result<std::vector<std::string>> remove_elsewhere(const Layout& layout);
// For people: the folders that remove_elsewhere() has left, and what to do about them. Empty: there are none. No
// command that deletes where the members share a machine: there the leader does use them.
std::string describe_left(const std::vector<std::string>& left, bool shared_machine);

// An empty folder for a job to fill, where `wanted` says or beside what is there: `wanted`, if it is absent or empty or
// was filled by this member, else <wanted>.<key>, or <wanted>/<key> where nothing can be made beside it. Never inside
// the data directory or state_dir of a server; then it is state_dir/elsewhere/<label>. denied: it cannot be made.
Result<std::string> take_folder(const Layout& layout, const std::string& wanted, std::string_view label);
// Puts the token into folders that this member has just filled.
Result<void> sign_elsewhere(const Layout& layout, const std::vector<std::string>& folders);
// Before a pg_rewind: the member's own among the folders. It deletes what its source does not have, so their tokens
// have to be put back, and with another member's folder in one of them it must not run: invalid.
Result<std::vector<std::string>> own_elsewhere(const Layout& layout);

// Removes what PostgreSQL has created in a WAL directory. The token and other files remain.
Result<void> remove_wal_files(const std::string& directory);

// Where the data directory has its WAL, as long as state_dir lives: somebody may empty the data directory, link and
// all. Empty: in itself.
std::string remembered_waldir(const Layout& layout);
Result<void> remember_waldir(const Layout& layout);

// Lets the server create tablespaces, or not: then pg_tblspc has no write permission, and CREATE TABLESPACE fails
// before anything is in it. `recovering`: WAL may be replayed that creates once more what is there, so links that were
// made that way keep it open; no client is let in meanwhile.
Result<void> allow_tablespaces(const Layout& layout, bool allowed, bool recovering);

// What is mounted below a folder: it cannot be removed with it, and is not the folder's own.
std::vector<std::string> mounted_below(const std::string& folder);

// The arguments for pg_basebackup or initdb: `options` with their folders elsewhere replaced by some that may be
// filled. `tablespaces`: of the source. A pg_wal that was elsewhere goes there again.
struct SourceTablespace {
  std::string oid;
  std::string location;
};
Result<std::vector<std::string>> with_own_folders(const Settings& settings, const std::vector<std::string>& options,
                                                  const std::vector<SourceTablespace>& tablespaces);

}  // namespace pgdba::pg
