// Keeps the recovery of a restored copy out of the tablespaces of a server on the same host.
//
// pgBackRest relocates only the tablespaces in a backup. Replay of a later CREATE TABLESPACE links the original
// directory, and the copy would then overwrite the other server's files.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "base/error.h"

namespace pgdba::backup {

class PrivateServer;

// The locations of the tablespaces that one of the data directories `neighbors` has and `restored` lacks.
std::vector<std::string> later_tablespaces(const std::string& restored, const std::vector<std::string>& neighbors);

// Makes pg_tblspc write-protected. Replay of CREATE TABLESPACE then fails before it changes any data file.
Result<void> protect_tablespaces(const std::string& restored);

// Calls `recover`, under that protection if there are later tablespaces or it is already in place, and then removes it.
Result<void> with_tablespaces_protected(const std::string& restored, const std::vector<std::string>& neighbors,
                                        const std::function<Result<void>()>& recover);

// Replay of DROP TABLESPACE cannot remove the link under that protection, and pgBackRest and pg_checksums fail on it.
Result<void> remove_dropped_tablespaces(PrivateServer& server, const std::string& data_dir);

// Gives the owner write permission on these directories and all below them. Follows no link. False: no mode was
// changed.
bool allow_writes_below(const std::vector<std::string>& directories);

// Also removes write-protected directories. Ignores errors.
void remove_restored_tree(const std::string& path);

}  // namespace pgdba::backup
