#include "ops/diagnosis/internal_queries.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <array>
#include <span>
#include <string_view>

#include "base/text.h"

namespace pgdba::ops {

namespace {

// Regular expressions for the start of a statement. "#" stands for a constant or the parameter that replaces it.
constexpr auto kPoolerStatements = std::to_array<std::string_view>({
    // Logins and the verification of servers.
    R"(SELECT r\.oid,r\.rolcanlogin,)",
    R"(SELECT #(,#){5},(pg_catalog\.has_database_privilege\(|#,#,#$))",
    R"(SELECT (#,)?pg_catalog\.(encode\(pg_catalog\.convert_to\(pg_catalog\.)?current_setting\(#(,#)?\),)",
    R"(SELECT pg_catalog\.pg_is_in_recovery\(\)(,|$))",
    R"(SELECT (client_port|pid) FROM pg_catalog\.pg_stat_get_activity\()",
    // Replica reads.
    R"(SELECT CASE WHEN NOT pg_catalog\.pg_is_in_recovery\(\) THEN )",
    R"(SELECT pg_catalog\.pg_wal_lsn_diff\(pg_catalog\.pg_last_wal_replay_lsn\(\),#\))",
    // Logical consumers.
    R"(SELECT a\.pid,a\.application_name,CASE WHEN w\.pid IS NULL )",
    // Transaction recovery.
    R"(SELECT #,pg_catalog\.pg_current_xact_id(_if_assigned)?\(\)$)",
    R"(SELECT pg_catalog\.(pg_xact_status\(#\)|lo_unlink\(pg_catalog\.lo_create\(#\)\))$)",
    // Session state.
    R"(SELECT #,(n,pg_catalog\.encode\(|name,CASE WHEN source OPERATOR))",
    R"(\(SELECT #,(#|c|name),(#|CASE WHEN from_sql .*) (FROM|WHERE) pg_catalog\.)",
    R"(SELECT WHERE CASE WHEN SESSION_USER OPERATOR)",
    R"(SELECT (CASE WHEN .*|\(SELECT CASE WHEN q .*)?pg_catalog\.set_config\((n,v|#),.*\) IS NULL)",
    R"(SELECT pg_catalog\.(pg_advisory_unlock_all\(\)|current_setting\(#\))$)",
    // The catalog.
    R"(SELECT #::text,#,COALESCE\(sum\(hashint8\(x::text::int8\)\))",
    R"(WITH [dv] AS MATERIALIZED\(SELECT n,w,(i,a,b,p,r,y|hashint8\())",
    R"(SELECT encode\(convert_to\(n,#\),#\),#,#,encode\(convert_to\(proname,)",
});

// PostgreSQL adds up the pooler's and the application's executions of these commands, which are never expensive.
constexpr auto kSessionCommands = std::to_array<std::string_view>({
    R"((/\* pgdba catalog \*/)?SET (?!CONSTRAINTS ))",
    R"((SHOW|RESET|DISCARD) )",
    R"((CLOSE ALL|UNLISTEN \*|BEGIN ISOLATION LEVEL READ COMMITTED|BEGIN READ WRITE)$)",
});

// The starts of the pooler's queries with several statements.
constexpr auto kPoolerPreambles = std::to_array<std::string_view>({
    R"(/\* pgdba catalog \*/)",
    R"((SET TRANSACTION ISOLATION LEVEL READ COMMITTED|SET LOCAL statement_timeout=0|BEGIN READ WRITE);\S)",
    R"(DISCARD ALL$)",
});

std::string starts_with_any(std::span<const std::string_view> more) {
  const std::string patterns = fmt::format("{}|{}", fmt::join(kPoolerStatements, "|"), fmt::join(more, "|"));
  return fmt::format("left(query, 1000) ~ $re$^({})$re$", join(split(patterns, '#'), R"((\$\d+|E?'[^']*'|-?\w+))"));
}

}  // namespace

std::string is_internal_statement() {
  return starts_with_any(kSessionCommands);
}

std::string is_internal_query() {
  return starts_with_any(kPoolerPreambles);
}

}  // namespace pgdba::ops
