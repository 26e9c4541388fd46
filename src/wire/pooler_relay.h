// The requests with which a pooler follows the cluster through an agent instead of etcd. Each is a POST with a JSON
// object and the pooler role's password.
//
//   Path    Request                 Response
//   state   tag, wait_ms            RelayState, as soon as the tag differs or after wait_ms
//   write   name, value, revision   written, revision
//   renew   name                    registered
//   leave   name
#pragma once

#include <string>
#include <string_view>

#include "model/cluster.h"
#include "wire/json_value.h"

namespace pgdba::wire {

inline constexpr std::string_view kRelayPath = "/pgdba/pooler/";

// The keys that a pooler needs. Only listed settings of the configuration are included: others can contain passwords.
JsonValue keys_for_poolers(const model::ClusterView& view);

struct RelayState {
  model::ClusterView view;
  std::string tag;      // identifies the keys
  std::string trouble;  // why the agent cannot reach etcd
};

// The clocks are unrelated, so `as_of` is sent relative to the arrival of the request. The pooler counts from when it
// sent the request, and allows for clock rates that differ by 10 %. Its `as_of` is never later than the agent's.
std::string format_relay_state(const model::ClusterView& view, const JsonValue& keys, std::string_view tag,
                               std::string_view trouble, BootTime request_received);
Result<RelayState> parse_relay_state(const JsonValue& response, BootTime request_sent);

}  // namespace pgdba::wire
