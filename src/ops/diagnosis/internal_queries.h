// Recognizes the queries that the pooler runs under the roles of its clients.
//
// They are identified by their text. A marker in a comment would not do: pg_stat_statements splits a query into its
// statements, and PostgreSQL 18 removes leading comments. tune_top_test.py fails if the pooler gains a query that is
// missing here.
#pragma once

#include <string>

namespace pgdba::ops {

// SQL conditions on a column named `query`.
std::string is_internal_statement();  // in pg_stat_statements
std::string is_internal_query();      // in pg_stat_activity

}  // namespace pgdba::ops
