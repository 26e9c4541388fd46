// Keeps etcd's leader off the primary's server, so that a failover does not have to wait for an etcd election.
// Applies only while failure_timeout is in effect.
#pragma once

#include <cstdint>
#include <string>

#include "dcs/store.h"
#include "deploy/server/node_file.h"
#include "net/loop.h"

namespace pgdba::deploy {

class EtcdLeaderPlacement {
 public:
  EtcdLeaderPlacement(net::Loop& loop, dcs::Store& store) : loop_(loop), store_(store) {}

  // Moves the leader if this server has it, and has had the primary since the previous call.
  Task<void> poll(NodeFile node);

 private:
  net::Loop& loop_;
  dcs::Store& store_;
  int64_t term_ = 0;
  BootTime next_attempt_{};  // etcd rejects writes during a transfer, so failed ones are not repeated at once
};

}  // namespace pgdba::deploy
