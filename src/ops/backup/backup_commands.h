// `pgdba backup …` and `pgdba restore`.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "backup/catalog.h"
#include "deploy/context.h"
#include "deploy/options.h"
#include "ops/types.h"

namespace pgdba::ops {

inline constexpr int kArchiveTimeout = 60;  // the seconds that the archive of an idle cluster may lack
inline constexpr int kMaxKeptBackups = 9999;
inline constexpr int64_t kMinUnarchivedWal = int64_t{64} << 20;

struct RepositoryOptions {
  std::string repo;  // a directory or s3://bucket/prefix; empty: the cluster's own
  std::string endpoint, region, store_ca;
  std::string stanza;
  std::string uri_style;          // "host", "path" or "auto"
  std::string credentials;        // "keys" or "instance-role"
  Secret s3_key, s3_secret, key;  // empty: from the environment
};

struct BackupResult {
  std::string cluster, flag;  // `flag` selects the cluster in a command
  std::string repository, read_from;
  backup::Backup backup;
  double seconds = 0;
};
// Also receives a damaged backup, after which the operation fails.
using OnBackup = std::function<void(const BackupResult&)>;

struct BackupOptions {
  deploy::TargetOptions target;
  RepositoryOptions place;
  bool full = false;   // now: everything again, not only what has changed
  bool force = false;  // disable: even if the newest WAL cannot be archived
  // For `enable`. An option that is not given keeps its value.
  std::optional<bool> encrypt, clone;
  std::optional<int> keep;
  std::string every, at;
  int64_t most_waiting = 0;
  // Can refuse before anything is changed. `generates_key`: the encryption key would be shown only once.
  std::function<Outcome<void>(bool restarts, bool generates_key)> approve = [](bool, bool) { return Outcome<void>(); };
  OnBackup on_backup;
};
Done backup_now(Context& context, const BackupOptions& options);
Done backup_enable(Context& context, const BackupOptions& options);
Done backup_disable(Context& context, const BackupOptions& options);
Done backup_drill(Context& context, const BackupOptions& options);

struct RestoreOptions {
  deploy::TargetOptions target;
  RepositoryOptions place;
  std::string to;
  std::string backup;  // its label; empty: the newest that leads there
  std::string as;      // the new cluster; empty: NAME-restored
  std::string data_dir, pg_bin_dir;
  int port_offset = -1;  // -1: the first that is free
  double timeout_s = 90;
  bool in_place = false;
  bool replay_tablespaces = false;
  std::string confirm;       // the cluster's name, in place of typing it
  bool discard_old = false;  // of an earlier restore in place
  deploy::OnReady on_ready;  // of the new cluster
  OnBackup on_backup;        // the first backup after a restore in place
};
Done restore(Context& context, const RestoreOptions& options);

}  // namespace pgdba::ops
