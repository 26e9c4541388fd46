// Replication slots of the local server, as ha/slots/slots.h wants them.
//
// Each name is recorded beside the data directory before its slot is created, so that a later agent knows which slots
// it may drop. All functions are idempotent.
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

// The adopted names have a file of their own, because version 1.0 drops every undeclared slot that its file lists.
struct SlotRecord {
  std::set<std::string> made;     // created by pgdba
  std::set<std::string> adopted;  // consumers' own slots, and copies of them
};
// A file that a newer version wrote counts as empty, so that nothing is dropped. Blocking.
SlotRecord read_slot_record(const Layout& layout);

struct SlotWork {
  SlotWork() = default;  // no aggregate: see net/task.h
  explicit SlotWork(std::set<std::string> only_make) : make(std::move(only_make)) {}
  std::vector<std::string> drop;        // one that is in use stays
  std::set<std::string> make;           // physical, with WAL reserved from now on
  std::map<std::string, Lsn> advance;   // physical
  std::set<std::string> adopt, forget;  // only in the record
};
// SyncSlots: in this order.
Task<Result<void>> sync_slots(Server& server, SlotWork work, BootTime deadline);

// TendLogicalSlots: creates the slots on a primary, and advances them on a standby, which decodes all WAL in between.
// Takes as long as that needs, on separate connections.
Task<Result<void>> tend_logical_slots(Server& server, model::DeclaredSlots make, std::map<std::string, Lsn> advance,
                                      BootTime deadline);

// CopySlots, on a standby: copies the state of the primary's logical slots, which SQL cannot create here. Stops the
// server once it has them; the next action starts it again.
Task<Result<void>> copy_slots(Server& server, std::string conn_url, std::set<std::string> names,
                              std::set<std::string> undeclared, BootTime deadline);

// Whether the server there has removed the WAL segment that holds `next`.
Task<Result<bool>> has_removed(Server& server, std::string conn_url, Lsn next, BootTime deadline);

}  // namespace pgdba::pg
