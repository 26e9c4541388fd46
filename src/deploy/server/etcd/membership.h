// Whether the cluster still includes this server, and what a removed server does when it runs again.
#pragma once

#include <vector>

#include "deploy/server/etcd/etcd_members.h"

namespace pgdba::deploy {

struct Membership {
  Server source;  // whose etcd member responded
  std::vector<Server> servers;
  std::vector<EtcdMember> members;

  [[nodiscard]] bool lists(const Server& server) const;  // by name and address
  [[nodiscard]] const EtcdMember* member_of(const Server& server) const;
  [[nodiscard]] bool removed(const Server& server) const { return !lists(server) && member_of(server) == nullptr; }
};

// A quorum read through the first other server that can serve one. An etcd without a server list is skipped: a member
// created it after losing its data.
Task<Result<Membership>> membership_from_peers(net::Loop& loop, NodeFile node);
// The same, but this server's member is tried last. Blocks.
Result<Membership> query_membership(net::Loop& loop, const NodeFile& node);

// A removed server still has valid credentials, so its PostgreSQL would stream and become a synchronous standby again.
// This sets tags on its member, and the leader then changes the synchronous set by its usual rules.
Result<void> exclude_removed_member(const NodeFile& node);

}  // namespace pgdba::deploy
