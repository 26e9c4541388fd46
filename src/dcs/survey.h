// Periodically queries etcd's members and their health, so that one configured address is not a single point of
// failure.
//
// An address is used only after it has responded as a member of this cluster to a request without a password: from
// here, an advertised address may lead to another service or to nothing (http://localhost:2379). A member that is
// already known under any address is not added again, because a frozen member would then cause two timeouts.
#pragma once

#include <memory>
#include <vector>

#include "dcs/calls.h"
#include "net/task.h"

namespace pgdba::dcs {

// Until cancelled. Fills Calls::endpoints (where EtcdOptions::discover says so) and Calls::findings.
Task<void> survey(std::shared_ptr<Calls> calls);

// All members of the list, each asked once.
Task<std::vector<MemberHealth>> look_at_members(std::shared_ptr<Calls> calls);

}  // namespace pgdba::dcs
