// Replication slots: as PostgreSQL shows them, and as the dynamic configuration declares them.
#pragma once

#include <cstdint>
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

// What a copy of a logical slot must have in common with the original. The OID outlasts a rename of the database.
struct SlotDefinition {
  uint32_t database_oid = 0;
  std::string plugin;
  bool two_phase = false;
  bool failover = false;
  bool operator==(const SlotDefinition&) const = default;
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
  bool adopted = false;     // a consumer's own slot, or a copy of one, according to the same record
  bool direct = false;      // its consumer streams, and nothing keeps it behind the synchronous standbys
  bool two_phase = false;
  uint32_t database_oid = 0;
  Lsn restart;    // WAL is kept from here on; 0: none
  Lsn confirmed;  // logical: what its reader has confirmed
  // From where on its reader wants to go on.
  [[nodiscard]] Lsn position() const { return kind.logical ? confirmed : restart; }
  [[nodiscard]] SlotDefinition definition() const { return {database_oid, kind.plugin, two_phase, kind.failover}; }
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
