// A repository of pgBackRest's and how it is used: its keys and settings, the commands that PostgreSQL calls, and
// pgbackrest itself.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "backup/runner.h"
#include "base/error.h"
#include "base/secret.h"
#include "wire/archive_settings.h"
#include "wire/backup_jobs.h"
#include "wire/backup_plan.h"

namespace pgdba::backup {

inline constexpr int kServerPort = 8432;  // of pgBackRest, for a backup from a replica

using Keys = wire::BackupKeys;

struct Repository {
  wire::BackupPlan plan;
  Keys keys;
  std::string work;  // a private directory for settings and locks
  [[nodiscard]] std::string settings_file() const { return work + "/pgbackrest.conf"; }
  [[nodiscard]] std::string passfile() const { return work + "/pgpass"; }
};

// A member's `work` directory keeps a copy of the plan and all previous key files, because old backups may need them.
inline std::string keys_file(const std::string& work, const std::string& name) {
  return work + "/keys." + name;
}
inline std::string plan_file(const std::string& work) {
  return work + "/plan.json";
}
Result<Repository> read_repository(const std::string& work);

// invalid: a value cannot stand in that file.
Result<std::string> settings_text(const Repository& repository);
Result<void> write_settings(const Repository& repository);
// For a store with an endpoint and no URI style yet: sets the style with which the bucket can be listed.
Result<void> detect_uri_style(Runner& runner, Repository& repository);

// They hold on every member: PostgreSQL and the agents call them in the data directory.
using wire::archive_command;
// PostgreSQL runs this command before each connection to a new upstream server, so an unresponsive repository would
// delay failovers. The command therefore accesses the repository only while the agent reports that the server is behind
// (agent/backups.h).
std::string restore_command(const std::string& stanza);
using wire::is_our_command;

// "shop-a1b2c3d4", another one each time; and back.
std::string new_stanza(const std::string& cluster);
std::string cluster_of(const std::string& stanza);
std::string random_word();

// `time_zone`: the value of TZ; empty: this process's.
Result<std::string> pgbackrest(Runner& runner, const Repository& repository, const std::vector<std::string>& arguments,
                               TimeLimits limits, const Runner::Progress& progress = {},
                               const std::string& time_zone = {});
// For commands whose standard output is their answer.
Result<std::string> ask_pgbackrest(Runner& runner, const Repository& repository, std::vector<std::string> arguments);
// Makes the stanza for this data. One that exists must be of this data.
Result<void> create_stanza(Runner& runner, const Repository& repository, const std::string& data_dir);

// A temporary directory. The destructor removes it; the constructor removes any leftover at the same path.
struct ScratchDirectory {
  explicit ScratchDirectory(std::string directory);
  ~ScratchDirectory();
  ScratchDirectory(const ScratchDirectory&) = delete;
  ScratchDirectory& operator=(const ScratchDirectory&) = delete;
  std::string path;
};

}  // namespace pgdba::backup
