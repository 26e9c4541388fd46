// Queries on the local server.
#pragma once

#include <string>
#include <vector>

#include "upgrade/jobs.h"

namespace pgdba::upgrade {

using Column = std::vector<std::string>;
using SessionSettings = std::vector<std::pair<std::string, std::string>>;

// In `settings`, this value leaves a setting at the default of the database.
inline constexpr std::string_view kDatabaseDefault = "DEFAULT";

Column first_column(const net::Rows& rows);

Result<Column> connectable_databases(Job& job);
// Both return the first column of the result.
Result<Column> query(Job& job, const std::string& sql, const std::string& database = "postgres",
                     const SessionSettings& settings = {});
Result<Column> query_all_databases(Job& job, const std::string& sql);

}  // namespace pgdba::upgrade
