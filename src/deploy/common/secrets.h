// The passwords of one local cluster: generated once, each in a file of its own (0600) below <root>/secrets.
#pragma once

#include "base/error.h"
#include "base/secret.h"
#include "deploy/common/cluster_file.h"

namespace pgdba::deploy {

inline constexpr const char* kSuperuser = "postgres";
inline constexpr const char* kReplicator = "replicator";
inline constexpr const char* kRewinder = "rewinder";
inline constexpr const char* kRestUser = "pgdba";
inline constexpr const char* kPoolerUser = "pgdba_pooler";  // made at bootstrap (pg/settings.h)

struct Secrets {
  Secret superuser;
  Secret replication;
  Secret rewind;
  Secret rest;
  Secret pooler;
};

// Reads them; makes those that are missing.
Result<Secrets> ensure_secrets(const ClusterFile& cluster);
Result<void> write_secrets(const ClusterFile& cluster, const Secrets& secrets);
Result<Secret> read_rest_secret(const ClusterFile& cluster);
Result<void> write_rest_secret(const ClusterFile& cluster, const Secret& secret);  // empty: there is none
Result<Secret> ensure_monitor_secret(const ClusterFile& cluster);  // of the exporters' role; made when it is first asked for
Result<Secret> read_pooler_secret(const ClusterFile& cluster);

// 32 characters of letters and digits from the kernel's random numbers: 190 bits, and nothing that any file format
// would have to quote.
Result<Secret> generate_secret();

}  // namespace pgdba::deploy
