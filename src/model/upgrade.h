// The record of a major upgrade, stored in pgdba/upgrade. See docs/design/upgrade.md.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "base/lsn.h"
#include "base/time.h"

namespace pgdba::model {

struct Upgrade {
  enum class Phase {
    announced,   // poolers that poll the REST API begin to hold their clients
    draining,    // all poolers hold their clients
    converting,  // PostgreSQL is stopped, and the members build new data directories
    aborted,
    upgraded,   // committed; one member is kept on the old version
    finished,   // committed; there is no way back
    reverting,  // a rollback was requested
    reverted,
  };
  enum class Step {
    pending,
    stopped,
    ready,     // its new data directory is durable
    diverged,  // it did not replay the primary's last checkpoint, and will be cloned
  };
  struct Member {
    std::string bin_dir;  // of the new version
    bool can_sync = true;
    Step step = Step::pending;
    int64_t beats = 0;  // incremented while the member works
    bool operator==(const Member&) const = default;
  };

  std::string id;
  Phase phase = Phase::announced;
  int from = 0, to = 0;  // major versions
  std::string old_system, new_system;
  std::string source;  // the primary, which runs pg_upgrade
  std::string kept;    // empty: no member stays on the old version
  std::map<std::string, Member> members;
  int64_t term = 0;  // in which the upgrade was requested
  Duration hold{};   // see UpgradeKey
  bool terminate_clients = false;
  Lsn checkpoint;                   // the old primary's shutdown checkpoint
  WallTime stopped_at{};            // when it was written
  std::string source_url, token;    // for fetching the files that pg_upgrade has created
  std::string patch, undo_patch;    // of the dynamic configuration, as JSON
  std::string error;                // why it was aborted
  bool blocked_by_clients = false;  // it was aborted because transactions stayed open
  bool completed = false;           // statistics were rebuilt, and the first backup was taken

  [[nodiscard]] bool undecided() const { return phase <= Phase::converting; }
  [[nodiscard]] bool on_new_version() const { return phase == Phase::upgraded || phase == Phase::finished; }
  // Whether it prevents another upgrade.
  [[nodiscard]] bool open() const { return undecided() || phase == Phase::upgraded || phase == Phase::reverting; }
  bool operator==(const Upgrade&) const = default;
};

// A member's durable note of its part in an upgrade.
struct UpgradeMark {
  enum class Stage {
    none,
    joined,      // a new data directory may exist, and the old one may be disabled
    installing,  // the directories are being exchanged
    installed,   // the old directory remains to be deleted
    outdated,    // the cluster has continued on the new version without this data
    discarding,  // the data is being deleted for a clone
  };
  Stage stage = Stage::none;
  Upgrade record;  // as it was when the stage began
  bool operator==(const UpgradeMark&) const = default;
};

}  // namespace pgdba::model
