// A cluster's backup plan: the object `pgdba_backup` in its dynamic configuration. That is readable by all clients, so
// it contains no secrets, only the name of the key file that each member stores.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/time.h"
#include "wire/json_value.h"

namespace pgdba::wire {

inline constexpr std::string_view kBackupKey = "pgdba_backup";
inline constexpr std::string_view kBackupJobs = "/pgdba/backup/jobs";  // of the REST API

struct BackupPlan {
  bool enabled = true;   // false: archiving is stopped, and existing backups can still be restored
  std::string repo;      // a directory, or s3://bucket/prefix
  std::string endpoint;  // host[:port]; empty: Amazon's
  std::string region = "us-east-1";
  std::string uri_style;       // "host" or "path"; empty: derived from the endpoint and the bucket name
  bool instance_role = false;  // S3 credentials come from the machine's role, not from the file of keys
  std::string stanza;          // the cluster's place in the repository
  std::string keys;
  int64_t keep = 4;                  // full backups
  std::chrono::seconds every = 24h;  // 0: no schedule
  std::chrono::seconds at = 2h;      // one of the scheduled times, after midnight UTC
  int64_t most_waiting = 0;          // bytes of unarchived WAL; 0: as the member's disk allows
  bool clone = false;                // new replicas are restored from the repository
  WallTime since{};
  [[nodiscard]] bool in_s3() const { return repo.starts_with("s3://"); }
  bool operator==(const BackupPlan&) const = default;
};

std::optional<BackupPlan> parse_backup_plan(const JsonValue& json);  // nullopt: it names no repository
JsonValue json_of(const BackupPlan& plan);

// Whether a scheduled time has passed since the newest backup finished. Missed times cause one backup.
bool backup_is_due(const BackupPlan& plan, std::optional<WallTime> newest, WallTime now);

inline int64_t epoch_seconds(WallTime time) {
  return std::chrono::floor<std::chrono::seconds>(time).time_since_epoch().count();
}
inline WallTime at_epoch_second(int64_t second) {
  return WallTime(std::chrono::seconds(second));
}

}  // namespace pgdba::wire
