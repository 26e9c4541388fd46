// The state of failsafe mode on the leader and on the other members.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "ha/support.h"
#include "model/failsafe.h"

namespace pgdba::ha {

// The leader's view of the `failsafe` key.
struct FailsafeKey {
  PossibleValues<model::FailsafeMembers> values;
  std::optional<model::Revision> first_mod;  // a previous agent's write can be applied until this revision changes
  BootTime write_at{};
  BootTime remove_at{};  // members have until then to recreate keys that expired during an outage
};

// One period in which etcd does not confirm the lock.
struct FailsafeOutage {
  struct Reply {
    BootTime sent_at{};  // of the last request that was accepted
    Duration ttl{};
    Lsn lsn;
    std::string problem;  // of the last request
  };
  BootTime begins_at{};
  BootTime request_at{};
  BootTime renewed_at{};
  BootTime deadline{};
  std::optional<BootTime> abandoned_at;
  std::map<std::string, Reply> replies;
};

struct FailsafeLeader {
  bool inherited = false;  // the lock comes from a previous agent
  bool confirmed = false;  // etcd has confirmed the lock to this agent
  std::optional<BootTime> etcd_deadline;
  BootTime active_until{};  // only reported
  FailsafeKey key;
  FailsafeOutage outage;
};

struct FailsafeConsent {
  // As of the last step. Requests are answered between steps.
  model::ConsentReply reply = model::ConsentReply::unavailable;
  model::Term current_term = 0;

  BootTime until{};
  Duration longest{};                            // of the consents that may still be in effect
  std::optional<model::ConsentRequest> request;  // absent if a previous agent gave the consent
};

}  // namespace pgdba::ha
