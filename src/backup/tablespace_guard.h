// Keeps the recovery of a restored copy out of the tablespaces of other servers.
//
// pgBackRest relocates only the tablespaces in a backup. Replay of a later CREATE TABLESPACE links the original
// directory, and the copy would then overwrite the files of any server that uses it.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "base/error.h"

namespace pgdba::backup {

class PrivateServer;

// Makes pg_tblspc write-protected. Replay of CREATE TABLESPACE then fails before it changes any data file.
Result<void> protect_tablespaces(const std::string& restored);
void unprotect_tablespaces(const std::string& restored);

// After a failed recovery: the location of the CREATE TABLESPACE at which it failed, if that was the cause.
std::optional<std::string> refused_tablespace(const PrivateServer& server);

// Creates the locations that are missing. denied: one has files, or one of the data directories `neighbors` uses it.
Result<void> prepare_tablespace_locations(const std::vector<std::string>& locations,
                                          const std::vector<std::string>& neighbors);

// Replay of DROP TABLESPACE cannot remove the link under that protection, and pgBackRest and pg_checksums fail on it.
Result<void> remove_dropped_tablespaces(PrivateServer& server, const std::string& data_dir);

// Gives the owner write permission on these directories and all below them. Follows no link. False: no mode was
// changed.
bool allow_writes_below(const std::vector<std::string>& directories);

// Also removes write-protected directories. Ignores errors.
void remove_restored_tree(const std::string& path);

}  // namespace pgdba::backup
