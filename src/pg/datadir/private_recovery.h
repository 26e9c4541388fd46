// Recovers a restored backup within a job, while the data directory is marked as unusable.
//
// The server is a child of the agent and exits with it. It listens only on the agent's private socket and archives
// nothing, so its data can still be discarded.
#pragma once

#include <map>
#include <string>

#include "pg/server/server.h"

namespace pgdba::pg {

using RecoverySettings = std::map<std::string, std::string>;

// Removes the recovery settings from postgresql.auto.conf, and returns those that the restored files specified.
// Returns none if there is no signal file. Blocking.
Result<RecoverySettings> take_restored_recovery_settings(const Layout& layout);
// Adds `restored` to `configured`, which takes precedence. The result has the recovery target of only one of them.
RecoverySettings merge_recovery_settings(RecoverySettings configured, RecoverySettings restored);

// Ends recovery, sets the superuser's password and shuts down. Empty `recovery` means crash recovery, which keeps the
// timeline. Errc::invalid: this backup cannot be recovered with these settings.
Task<Result<void>> recover_to_primary(Server& server, RecoverySettings recovery, BootTime deadline);

// Replays all WAL that the member's restore_command provides, without ending recovery. Fails unless the data is then
// consistent.
Task<Result<void>> replay_archive(Server& server, BootTime deadline);

}  // namespace pgdba::pg
