// Members of etcd over its TLS, and the rule by which a new one gets its vote.
//
// An even number of voters survives no more losses than the odd number below it, and fails more easily. So a new member
// stays a learner (it has all data, and no vote) while its vote would make the number even, and the next one that joins
// brings both in. etcd allows one learner at a time.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "deploy/server/node_file.h"
#include "net/loop.h"
#include "net/tls.h"
#include "wire/etcd.h"

namespace pgdba::deploy {

using EtcdMember = wire::etcd::Member;

struct EtcdStep {
  enum class Kind { add_me, promote_other, promote_me, done };
  Kind kind = Kind::done;
  uint64_t member = 0;  // whom to promote
  bool operator==(const EtcdStep&) const = default;
};
// The next step in adding the member with this peer address.
EtcdStep next_step(const std::vector<EtcdMember>& members, const std::string& my_peer_url);
// The `initial-cluster` value for this server, whose new member is the one without a name.
std::string initial_cluster(const std::vector<EtcdMember>& members, const NodeFile& node);

// What one member reports about itself.
struct EtcdProbe {
  uint64_t id = 0;  // 0: no response
  bool has_leader = false;
  bool leads = false;
  std::vector<EtcdMember> members;  // a learner does not list them
};

class EtcdMembers {
 public:
  EtcdMembers(net::Loop& loop, const NodeFile& node);
  EtcdMembers(net::Loop& loop, const NodeFile& node, const Server& endpoint);  // uses only this member

  Task<Result<std::vector<EtcdMember>>> list(BootTime deadline);
  // The answer: all members, the new one among them (it has no name yet).
  Task<Result<std::vector<EtcdMember>>> add_learner(std::string peer_url, BootTime deadline);
  // Errc::unavailable: the learner does not respond, or has not caught up yet.
  Task<Result<void>> promote(uint64_t id, BootTime deadline);
  Task<Result<void>> remove(uint64_t id, BootTime deadline);
  Task<Result<void>> update(uint64_t id, std::string peer_url, BootTime deadline);
  Task<Result<void>> transfer_leadership(uint64_t id, BootTime deadline);  // the endpoint must be the leader
  // A quorum read of the server list. Unlike dcs::Store, it is not tied to one cluster ID.
  Task<Result<std::vector<Server>>> servers(BootTime deadline);
  // Asks the keeper, which responds even if etcd is down. The fields are `has_data`, `rebuilding` and `servers`.
  Task<Result<wire::JsonValue>> data_state(std::string address, BootTime deadline);
  // Asks the keeper for EtcdLog::summary(). The keeper of 1.0.0 returns an error.
  Task<Result<wire::JsonValue>> log_summary(std::string address, uint64_t first, uint64_t last, BootTime deadline);
  // At least the index of every entry that was committed before the call. Requires a single endpoint.
  Task<Result<uint64_t>> commit_index(BootTime deadline);
  // Does the member at this server answer, with a leader?
  Task<bool> healthy(std::string address, BootTime deadline);
  Task<EtcdProbe> probe(std::string peer_url, BootTime deadline);

 private:
  Task<Result<std::string>> post(std::vector<std::string> origins, std::string target, std::string body,
                                 BootTime deadline);

  net::Loop& loop_;
  std::string cluster_;
  std::vector<std::string> urls_;
  net::TlsClientOptions tls_;
};

}  // namespace pgdba::deploy
