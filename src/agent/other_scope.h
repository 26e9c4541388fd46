// Data that belongs to another scope than the configured one: a copy of a member, or a member with a mistyped scope.
//
// Invariant (D4): the two cannot be told apart, so such data becomes writable only through separate_copy(). Until then
// nothing is written to etcd or the data directory, unless the configuration newly asks for a standby cluster.
#pragma once

#include <string>

#include "agent/rest/node.h"
#include "base/error.h"
#include "base/outcome.h"
#include "conf/agent_settings.h"
#include "dcs/etcd.h"
#include "net/loop.h"
#include "pg/layout.h"

namespace pgdba::agent {

struct ConfiguredMember {
  const conf::AgentSettings& settings;
  pg::Layout layout;
  dcs::EtcdOptions etcd;
  std::string file;  // of the settings; can be empty
};

// Fails if the agent must not start. Prepares a copy for a standby cluster.
// Call it with the lock on the data directory, before any other file of the member is used. Blocking.
Result<void> admit_data_directory(const ConfiguredMember& member);

// `pgdba agent --separate`. Blocking.
pgdba::Outcome<void> separate_copy(const ConfiguredMember& member, bool confirmed);

// Records the scope once etcd shows the cluster of this data, and again after a clone or rewind. Never returns.
Task<void> keep_scope_recorded(net::Loop& loop, rest::Node& node, pg::Layout layout);

}  // namespace pgdba::agent
