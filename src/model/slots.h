// Replication slots: as PostgreSQL shows them, and as the dynamic configuration declares them.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/lsn.h"

namespace pgdba::model {

// A slot's properties other than its name.
struct SlotKind {
  bool logical = false;
  std::string database;  // these are a logical slot's
  std::string plugin;
  bool failover = false;  // PostgreSQL 17: its standbys keep a copy by themselves (sync_replication_slots)
  bool operator==(const SlotKind&) const = default;
};

// A row of pg_replication_slots.
struct Slot {
  std::string name;
  SlotKind kind;
  bool active = false;
  bool temporary = false;
  bool lost = false;        // invalidated, or its required WAL was removed
  bool synced = false;      // PostgreSQL's own copy of a slot of the primary
  bool holds_rows = false;  // vacuum waits for it (xmin or catalog_xmin)
  bool made = false;        // created by pgdba, according to the record beside the data directory
  Lsn restart;              // WAL is kept from here on; 0: none
  Lsn confirmed;            // logical: what its reader has confirmed
  // From where on its reader wants to go on.
  [[nodiscard]] Lsn position() const { return kind.logical ? confirmed : restart; }
  bool operator==(const Slot&) const = default;
};

// An entry of `ignore_slots`: a slot that matches all given fields is ignored.
struct SlotFilter {
  std::optional<std::string> name, type, database, plugin;
  [[nodiscard]] bool matches(const Slot& slot) const {
    const bool any = name || type || database || plugin;
    return any && (!name || *name == slot.name) && (!type || *type == (slot.kind.logical ? "logical" : "physical")) &&
           (!database || *database == slot.kind.database) && (!plugin || *plugin == slot.kind.plugin);
  }
  bool operator==(const SlotFilter&) const = default;
};

using DeclaredSlots = std::map<std::string, SlotKind>;  // `slots`

}  // namespace pgdba::model
