// Reads the properties of a dumped database from the script that `pg_restore --create` prints.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/error.h"
#include "ops/app/database_locale.h"

namespace pgdba::ops::imports {

struct DumpHeader {
  DatabaseLocale locale;
  std::vector<std::string> settings;  // each continues ALTER DATABASE name SET
};

Result<DumpHeader> parse_dump_header(std::string_view script);

}  // namespace pgdba::ops::imports
