// The state of an import. It is a row of pgdba_import.imports in the database postgres, so it is replicated with the
// data. An entry is stored before the change that it describes is made. It contains no password.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/error.h"

namespace pgdba::ops::imports {

class Database;

inline constexpr int64_t kRecordFormat = 1;

enum class Method : uint8_t { online, offline, file };
// From `decided` on, the new database is the valid one.
enum class Phase : uint8_t { preparing, copying, replicating, aborting, decided, opened, observed, done };

struct SavedDefinition {
  std::string name;  // qualified and quoted
  std::string definition;
  bool operator==(const SavedDefinition&) const = default;
};

struct Record {
  int64_t format = kRecordFormat;
  std::string app;
  std::string id;  // the name of the slot, the publication and the subscription
  Method method = Method::online;
  Phase phase = Phase::preparing;
  std::string source;  // a connection string, or the path of a dump
  std::vector<std::string> created_roles;
  std::vector<SavedDefinition> replica_identities;  // of the source's tables, before they were set to FULL
  std::vector<SavedDefinition> deferred_indexes;
  std::vector<std::string> deferred_constraints;  // the statements that create them
  std::string sync_slot_format;  // the name of a table's slot during its copy, with %s for the table's OID
  bool source_paused = false;
  std::string source_read_only;    // the database's own default_transaction_read_only before the pause; empty: none
  std::string unpublished_digest;  // of the source's tables that were copied during the pause
  std::optional<int64_t> pause_ms;
  std::vector<std::string> late_writes;

  [[nodiscard]] bool decided() const { return phase >= Phase::decided; }
  bool operator==(const Record&) const = default;
};

std::string phase_name(Phase phase);
std::string format_record(const Record& record);
Result<Record> parse_record(const std::string& text);

Result<std::vector<Record>> read_records(Database& cluster);
std::string save_record_sql(const Record& record);
std::string create_record_sql(const Record& record);
std::string delete_record_sql(const Record& record);

// The catalog of the source when its schema was dumped (source_schema.h) is stored beside the record.
std::string save_catalog_sql(const Record& record, const std::string& catalog);
std::string stored_catalog_sql(const Record& record);  // an expression of type jsonb

}  // namespace pgdba::ops::imports
