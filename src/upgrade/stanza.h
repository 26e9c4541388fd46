// The stanza of the new version, which must exist before the upgrade is committed.
//
// Invariant: a stanza is removed only if this member created it for an upgrade, the cluster does not use it, and it has
// no WAL.
#pragma once

#include "upgrade/jobs.h"

namespace pgdba::upgrade {

// Creates the order's `new_stanza`, if it has one. The unused stanza of an earlier attempt is removed first.
Result<void> create_upgrade_stanza(Job& job);

}  // namespace pgdba::upgrade
