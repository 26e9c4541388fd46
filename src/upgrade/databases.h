// Queries on the local server.
#pragma once

#include <string>
#include <vector>

#include "upgrade/jobs.h"

namespace pgdba::upgrade {

using Column = std::vector<std::string>;
using SessionSettings = std::vector<std::pair<std::string, std::string>>;

// Both return the first column of the result.
Result<Column> query(Job& job, const std::string& sql, const std::string& database = "postgres",
                     const SessionSettings& settings = {});
Result<Column> query_all_databases(Job& job, const std::string& sql, const SessionSettings& settings = {});

}  // namespace pgdba::upgrade
