// The exporter's role, and its password in secrets/monitor on each data server.
#pragma once

#include <optional>
#include <string>

#include "base/secret.h"
#include "deploy/server/node_file.h"
#include "net/loop.h"

namespace pgdba::deploy {

struct MonitorLogin {
  std::string primary;             // its address
  bool has_password = false;       // in PostgreSQL
  std::optional<Secret> password;  // none: no reachable server stores it
  bool standby = false;            // `primary` is a standby leader
};

std::string monitor_password_file(const NodeFile& node);
// Reads the servers' files through PostgreSQL, as the superuser, and compares them with the primary's verifier.
Task<Result<MonitorLogin>> find_monitor_login(net::Loop& loop, NodeFile node);
Result<void> store_monitor_password(const NodeFile& node, const Secret& password);
// Creates the role if necessary, and sets a new password unless `login` has one. Blocks.
Result<void> ensure_monitor_login(net::Loop& loop, const NodeFile& node, const MonitorLogin& login);

}  // namespace pgdba::deploy
