// `pgdba node create --data-dir`: a PostgreSQL server that was there before becomes the first one of a cluster, with
// its data.
//
// It has to be stopped: its agent takes its files over and starts it (pg/datadir/newcomer.h). What no agent can do is
// log in to it, so the roles of the cluster get their passwords first, in PostgreSQL's single-user mode.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "deploy/common/secrets.h"
#include "deploy/server/node_file.h"
#include "net/loop.h"
#include "os/identity.h"

namespace pgdba::deploy {

std::optional<int> data_major(const std::string& data_dir);  // nullopt: not a data directory
// Why it cannot be adopted as it is, and what to do; none: it can. As its owner.
std::optional<std::string> problem_with_data(const std::string& data_dir);
// The primary's settings by name. Some of them must not be lower on a standby.
Result<std::map<std::string, std::string>> settings_of_data(const NodeFile& node);

// Sets the passwords of the cluster's roles. Returns the roles that must set their passwords again, because MD5 hashes
// are not accepted here. Requires root.
Task<Result<std::vector<std::string>>> let_members_in(net::Loop& loop, NodeFile node, Secrets secrets,
                                                      os::Identity identity, BootTime deadline);

}  // namespace pgdba::deploy
