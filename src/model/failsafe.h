// The data that members exchange in failsafe mode (docs/design/failsafe.md).
#pragma once

#include <map>
#include <string>

#include "base/time.h"
#include "model/cluster.h"

namespace pgdba::model {

// The value of the `failsafe` key: REST API addresses by member name.
using FailsafeMembers = std::map<std::string, std::string>;

inline constexpr Duration kFailsafeRequestTimeout = 2s;

// A leader's request to remain the primary without etcd.
struct ConsentRequest {
  std::string leader;
  std::string conn_url;
  std::string api_url;
  std::map<std::string, Lsn> slots;
  // Patroni neither sends nor reads these fields.
  std::string to;  // another member may have taken over the address
  Term term = 0;
  Duration ttl{};  // a leader without etcd does not see changes of the configuration
  bool operator==(const ConsentRequest&) const = default;
};

enum class ConsentReply { accepted, disabled, is_leader, unavailable, other_member, other_term };

}  // namespace pgdba::model
