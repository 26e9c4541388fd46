// The WAL senders of the local server that stream from a logical slot.
#pragma once

#include <memory>
#include <set>
#include <string>
#include <vector>

#include "net/process.h"
#include "pg/server/server.h"

namespace pgdba::pg {

// The slots whose stream neither the pooler nor synchronized_standby_slots holds back.
Task<Result<std::set<std::string>>> find_direct_consumers(net::PgConnection& db, BootTime deadline);

// A fast shutdown writes its checkpoint only after each logical consumer has confirmed all WAL, which one that is
// stalled or held back never does. Find the senders before the shutdown begins, and run end_logical_senders() during
// it.
using LogicalSenders = std::vector<std::shared_ptr<net::ProcessWatch>>;
Task<LogicalSenders> find_logical_senders(Server& server, BootTime deadline);
// Terminates those that do not finish at once. Returns when all have exited.
Task<void> end_logical_senders(net::Loop& loop, LogicalSenders senders);

}  // namespace pgdba::pg
