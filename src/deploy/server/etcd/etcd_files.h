// The configuration file and the data directory of this server's etcd member. Call these as the cluster's user.
#pragma once

#include <string>

#include "deploy/server/setup/texts.h"
#include "os/files.h"

namespace pgdba::deploy {

std::string etcd_peer_url(const Server& server);
// An `initial-cluster` value that lists only this server.
std::string own_etcd_member(const NodeFile& node);
std::string etcd_wal_directory(const NodeFile& node);
// etcd uses its `initial-cluster` settings only while it has no WAL.
bool has_etcd_wal(const NodeFile& node);

// Both keep the other settings in etcd.yml.
Result<void> write_etcd_bootstrap(const NodeFile& node, const EtcdStart& start);
Result<void> write_etcd_urls(const NodeFile& node);

// Makes etcd exit if it starts without data. Otherwise the first server would create a second cluster, and the others
// would vote under their old IDs with an empty log. Does nothing on the only server, or while a command sets up etcd.
Result<void> disable_etcd_bootstrap(const NodeFile& node);

// Returns the new path, which is empty if there was no data directory.
Result<std::string> move_etcd_data_aside(const NodeFile& node, WallTime now);

// `pgdba node rebuild-etcd` holds this lock while it creates the first member.
Result<os::FileLock> lock_etcd_rebuild(const NodeFile& node, Duration timeout);
bool etcd_rebuild_running(const NodeFile& node);

}  // namespace pgdba::deploy
