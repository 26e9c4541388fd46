// The tables and sequences of the source whose contents are imported.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "ops/import/database.h"

namespace pgdba::ops::imports {

// Defines `relations`: the rows of pg_class that pg_dump dumps, with `name` (qualified and quoted), `in_extension`,
// `filter` (the WHERE clause for the configuration table of an extension) and `has_identity`.
extern const std::string_view kWithRelations;

struct SourceTable {
  std::string name;
  std::string columns, stored_columns;  // lists for SQL; the second omits generated columns
  std::string key;                      // a list of columns that have an index and a built-in order; may be empty
  std::string filter;
  int64_t bytes = 0;
  bool published = false;  // otherwise it is copied while writes are paused
};

Result<std::vector<SourceTable>> read_tables(Database& source);
Result<std::vector<std::string>> read_sequences(Database& source);

}  // namespace pgdba::ops::imports
