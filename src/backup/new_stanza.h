// The stanza for the data of an upgrade or an in-place restore, which must exist before that data is first started.
//
// Invariant: a stanza is removed only if this member created it, the cluster does not use it, and it has no WAL.
#pragma once

#include <optional>
#include <string>

#include "backup/job.h"

namespace pgdba::backup {

// The files in state_dir that name the stanza created last.
inline constexpr const char* kUpgradeStanzaRecord = "upgrade.stanza";
inline constexpr const char* kRestoreStanzaRecord = "restore.stanza";

// Creates `stanza`, if there is one. The unused stanza of an earlier attempt is removed first.
Result<void> create_new_stanza(Job& job, const std::optional<std::string>& stanza, const char* record,
                               const std::string& data_dir);
Result<void> remove_unused_stanza(Job& job, const char* record);

}  // namespace pgdba::backup
