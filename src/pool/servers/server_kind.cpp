#include "pool/servers/server_kind.h"

#include <algorithm>
#include <utility>

namespace pgdba::pool {

namespace {

size_t version_hash(const Server& server) {
  const auto& reported = server.login->welcome;
  const auto version = std::ranges::find_if(reported, [](const auto& each) { return each.first == "server_version"; });
  return std::hash<std::string>{}(version == reported.end() ? "" : version->second) | 1U;
}

}  // namespace

size_t ServerKind::exchange(Pool& pool, size_t other_server) {
  return pool.share != nullptr ? pool.share->other_server.exchange(other_server)
                               : std::exchange(pool.access.other_server, other_server);
}

bool ServerKind::identifies(Server& server) {
  Pool& pool = *server.pool;
  const size_t known = pool.share != nullptr ? pool.share->other_server.load() : pool.access.other_server;
  if (known != 0 && (pool.database->route != Route::fixed || known != version_hash(server))) exchange(pool, 0);
  if (!pool.access.doubts_server || !is_postgresql(pool) || server.replication) return false;
  server.login->identified = true;
  server.start_query(InternalQuery::identify, "SELECT 1");
  return true;
}

// PostgreSQL names the routine that has raised an error, and can fail on any statement for lack of resources.
std::optional<Failure> ServerKind::rejected(Server& server, std::string_view error_body) {
  const wire::ErrorFields fields = wire::parse_error_response(error_body).value_or(wire::ErrorFields{});
  const bool has_routine = error_body.find(std::string_view("\0R", 2)) != std::string_view::npos;
  if (has_routine && fields.sqlstate != "42601") {
    return Failure{.text = "internal query failed: " + std::string(fields.message), .sqlstate = "08006", .at = now()};
  }
  Pool& pool = *server.pool;
  pool.access.doubts_server = false;
  if (exchange(pool, version_hash(server)) == 0) {
    host_.log(LogLevel::warning, &server,
              "the server is not PostgreSQL (it rejects SELECT 1): login checks, session tracking and "
              "transaction recovery are off for this pool");
  }
  server.close("it has only been identified");
  return std::nullopt;
}

bool ServerKind::doubts(Server& server, const Failure& failure) {
  Pool& pool = *server.pool;
  if (pool.database->route != Route::fixed || !server.login || !server.login->checked || server.login->identified ||
      over(server.connected_at, now(), settings_.server_connect_timeout))
    return false;
  pool.access.doubts_server = true;
  server.close(failure.text);
  return true;
}

}  // namespace pgdba::pool
