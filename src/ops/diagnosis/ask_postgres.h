// Queries several members concurrently, in read-only superuser sessions.
#pragma once

#include <array>
#include <optional>
#include <string>
#include <vector>

#include "client/observe.h"
#include "deploy/deployment.h"
#include "net/pq.h"

namespace pgdba::ops {

// The connection to a member without its login triggers, which could not write in a read-only session.
deploy::ConnectionInfo inspection_connection(const deploy::Deployment& deployment, const wire::Sight& cluster,
                                             size_t index);

// A library in these settings that cannot be loaded makes the login fail.
inline constexpr std::array<std::string_view, 2> kSessionPreloadSettings = {"session_preload_libraries",
                                                                            "local_preload_libraries"};

struct Told {
  std::vector<std::optional<net::Rows>> answers;  // one for each question
  std::string problem;                            // why some are missing; empty: none is
  bool connected = false;
  std::string library_error;    // why the login succeeded only without kSessionPreloadSettings
  std::optional<double> ahead;  // seconds by which its clock is ahead of the local one
};
// `questions` has one list per connection. The results are in the same order, and are returned within `timeout`.
std::vector<Told> ask_postgres(net::Loop& loop, const std::vector<deploy::ConnectionInfo>& connections,
                               const std::vector<std::vector<std::string>>& questions, Duration timeout);

// Runs the same queries on each connection.
std::vector<Told> query_each(net::Loop& loop, const std::vector<deploy::ConnectionInfo>& connections,
                             const std::vector<std::string>& queries, Duration timeout);

inline std::string text_at(const net::Rows& rows, size_t row, std::string_view column) {
  return std::string(rows.text(row, column).value_or(""));
}

// Keeps the following queries out of the slow-statement log and pg_stat_statements, if the role is allowed to.
// The planner overestimates catalog queries, so that JIT compilation would take longer than their execution.
inline constexpr const char* kUntrackedSession =
    "SET search_path = pg_catalog; SET jit = off; SELECT set_config('log_min_duration_statement', '-1', false), "
    "set_config('pg_stat_statements.track', 'none', false) WHERE current_setting('is_superuser')::bool";

// Fails if pgdba manages the superuser's password, but the caller cannot read it on this host.
Outcome<void> check_superuser_access(const deploy::Deployment& deployment);
std::string query_failure_hint(const deploy::Deployment& deployment);

}  // namespace pgdba::ops
