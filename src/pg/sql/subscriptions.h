// The subscriptions of the local primary, in all its databases.
#pragma once

#include <vector>

#include "model/subscription.h"
#include "pg/server/server.h"

namespace pgdba::pg {

Task<Result<std::vector<model::Subscription>>> read_subscriptions(net::PgConnection& db, BootTime deadline);

// SynchronizeSubscriptions. A failure of one does not stop the others.
Task<Result<void>> synchronize_subscriptions(Server& server, std::vector<model::Subscription> subscriptions,
                                             BootTime deadline);

}  // namespace pgdba::pg
