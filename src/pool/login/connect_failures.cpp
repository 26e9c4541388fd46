// What the log says of servers that are not in yet.
//
// In a cluster the next attempt to connect follows a failed one within milliseconds, so that nobody waits longer than a
// change of primary takes. Its lines are kept until it is in or has failed for a reason that the log does not have yet:
// else a leader whose host does not resolve fills the disk.
#include <algorithm>
#include <utility>

#include "pool/core.h"

namespace pgdba::pool {

namespace {

constexpr Moment kLogAgain = 5'000'000;  // microseconds: who looks at the end of the log finds the reason

}  // namespace

void Core::log_arrival(Server& server, LogLevel level, std::string text, bool names_it) {
  if (server.pool->database->route == Route::fixed) return host_.log(level, names_it ? &server : nullptr, text);
  server.arrival.lines.push_back({level, names_it, std::move(text)});
}

void Core::log_arrivals_of(Server& server) {
  for (const ArrivalLine& line : std::exchange(server.arrival.lines, {}))
    host_.log(line.level, line.names_it ? &server : nullptr, line.text);
}

// A member rejects everybody for some moments while its role changes. That is worth a warning only when it lasts.
bool Core::is_at_gate(const Server& server, const Failure& failure) const {
  if (server.pool->database->route == Route::fixed || !failure.text.starts_with("pg_hba.conf rejects")) return false;
  return now_ - server.pool->gated_since.try_emplace(server.address, now_).first->second < kLogAgain;
}

// Whether the log has this failure of the last seconds; from now on it has.
bool Core::is_logged(Pool& pool, const std::string& failure) const {
  if (pool.database->route == Route::fixed) return false;
  std::erase_if(pool.logged_failures, [&](const LoggedFailure& logged) { return now_ - logged.at > kLogAgain; });
  if (std::ranges::any_of(pool.logged_failures, [&](const LoggedFailure& logged) { return logged.text == failure; }))
    return true;
  pool.logged_failures.push_back({failure, now_});
  return false;
}

}  // namespace pgdba::pool
