// Replication slots of the local server, as ha/slots/slots.h wants them.
//
// Every name is noted beside the data directory before its slot is made, so that an agent that starts later knows which
// slots it may drop. Everything here may be repeated: what is so already is left as it is.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "base/error.h"
#include "base/lsn.h"
#include "base/time.h"
#include "model/slots.h"
#include "net/task.h"
#include "pg/server/server.h"

namespace pgdba::pg {

// The names that pgdba has made. Of a version that is newer than this program: none, so that nothing is dropped.
// Blocking.
std::set<std::string> read_made_slots(const Layout& layout);

struct SlotWork {
  SlotWork() = default;  // no aggregate: see net/task.h
  explicit SlotWork(std::set<std::string> only_make) : make(std::move(only_make)) {}
  std::vector<std::string> drop;       // one that is in use stays
  std::set<std::string> make;          // physical, with WAL reserved from now on
  std::map<std::string, Lsn> advance;  // physical
};
// SyncSlots: in this order.
Task<Result<void>> sync_slots(Server& server, SlotWork work, BootTime deadline);

// TendLogicalSlots: makes them on a primary, and advances them on a standby, which decodes all that lies between. As
// long as that takes; on connections of its own.
Task<Result<void>> tend_logical_slots(Server& server, model::DeclaredSlots make, std::map<std::string, Lsn> advance,
                                      BootTime deadline);

// CopySlots, on a standby: the state of logical slots as the primary has it, which no SQL can make here. Stops the
// server when it has them; whoever follows starts it again.
Task<Result<void>> copy_slots(Server& server, std::string conn_url, std::set<std::string> names, BootTime deadline);

// Whether the server there has removed the WAL segment that holds `next`.
Task<Result<bool>> has_removed(Server& server, std::string conn_url, Lsn next, BootTime deadline);

}  // namespace pgdba::pg
