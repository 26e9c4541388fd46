// Translates a recovery target into the last WAL record to replay, and checks that recovery stopped there.
//
// PostgreSQL's own targets are not sufficient:
// - recovery_target_time replays everything up to the first commit after the target, including records that take
//   effect without a commit (DROP DATABASE, DROP TABLESPACE, sequences). It fails if there is no such commit.
// - A recovery that stops before it reaches recovery_target_timeline writes a history that no standby can follow.
//
// Invariant: recovery ends with a record that precedes the target, and its target timeline is that record's timeline.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "backup/private_server.h"
#include "backup/restore.h"

namespace pgdba::backup {

struct RecoveryStop {
  uint64_t end = 0;    // of the last record to replay
  bool exact = false;  // false: recovery may continue after `end`
  std::vector<std::string> warnings{};
  bool at_gap = false;  // the target is `latest`, and the archive has WAL that recovery cannot reach
};

// Reads the archived WAL near the target and writes the recovery settings into the restored data directory.
// not_found: the archive does not reach the target.
Result<RecoveryStop> prepare_recovery(Runner& runner, const Repository& repository, const RestoreOrder& order,
                                      const Say& say);

// After the promotion. Fails if `restored.history` shows another end of recovery; adds warnings about the contents.
Result<void> check_recovery(PrivateServer& server, const RecoveryStop& stop, Restored& restored);

// The locations of the tablespaces that recovery creates on its way to `stop`. Reads all that WAL.
Result<std::vector<std::string>> tablespaces_to_replay(Runner& runner, const Repository& repository,
                                                       const RestoreOrder& order, const RecoveryStop& stop,
                                                       const Say& say);

}  // namespace pgdba::backup
