#include "pool/servers/connect_failures.h"

#include <algorithm>
#include <utility>

#include "pool/pools/login_failures.h"
#include "pool/pools/routed_reads.h"
#include "pool/servers/server_login.h"

namespace pgdba::pool {

namespace {

constexpr TimePoint kLogAgain = 5'000'000;         // microseconds; the end of the log should show the reason
constexpr std::string_view kStartingUp = "57P03";  // temporary, so waiting clients are not refused

}  // namespace

void ConnectFailures::log_attempt(Server& server, LogLevel level, std::string text, bool names_it) {
  if (server.pool->database->route == Route::fixed) return host_.log(level, names_it ? &server : nullptr, text);
  server.arrival.lines.push_back({level, names_it, std::move(text)});
}

void ConnectFailures::flush_log(Server& server) {
  for (const ArrivalLine& line : std::exchange(server.arrival.lines, {}))
    host_.log(line.level, line.names_it ? &server : nullptr, line.text);
}

bool ConnectFailures::is_briefly_blocked(const Server& server, const Failure& failure) const {
  if (server.pool->database->route == Route::fixed || !failure.text.starts_with("pg_hba.conf rejects")) return false;
  return now() - server.pool->gated_since.try_emplace(server.address, now()).first->second < kLogAgain;
}

// Whether this failure was logged in the last seconds. Records it if not.
bool ConnectFailures::is_logged(Pool& pool, const std::string& failure) const {
  if (pool.database->route == Route::fixed) return false;
  std::erase_if(pool.logged_failures, [&](const LoggedFailure& logged) { return now() - logged.at > kLogAgain; });
  if (std::ranges::any_of(pool.logged_failures, [&](const LoggedFailure& logged) { return logged.text == failure; }))
    return true;
  pool.logged_failures.push_back({failure, now()});
  return false;
}

void ConnectFailures::login_failed(Server& server, Failure failure) {
  if (server.arrival.tcp_port != 0) return use<UnixSocketSwitch>().fall_back_to_tcp(server, failure.text);
  if (use<ServerKind>().doubts(server, failure)) return;
  Pool& pool = *server.pool;
  if (server.arrival.preconnected) {  // no warning: a standby may refuse a login that it accepts as the primary
    pool.to_trade = 0;
    server.arrival.lines.clear();
    return server.close("no connection in advance: " + failure.text);
  }
  if (!failure.from_server) log_attempt(server, LogLevel::warning, failure.text);  // otherwise it has been logged
  server.arrival.failed_as_before = is_logged(pool, server.address + " " + failure.text);
  const std::string why = failure.from_server ? server.close_reason : failure.text;
  // In a cluster the cause may be the member rather than the user. The next attempt decides.
  failure.transient = makes_room(server, failure);
  if (server.observer) return server.close(failure.text);
  failure.of_replica = primary_decides(server, failure);
  if (is_member_pool(pool) && pool.assigned.empty()) {
    while (!pool.waiting.empty()) retry_on_primary(pool.waiting.front(), NotRouted::replica_failed);
  }
  const bool refused =
      is_refused_by_rules(server, failure) ||
      (failure.from_server && failure.sqlstate != kStartingUp && !may_be_failover(pool, failure) && !failure.transient);
  const bool of_route = pool.database->route == Route::primary && !refused && !failure.transient;
  Client* own = server.replication ? server.client : nullptr;
  if (own != nullptr && refused) {  // this failure affects no other client
    server.detach();
    server.close(why);
    const bool said = why == kLoginFailed;
    const std::string text = (said ? why + ": " : "") + failure.text;
    return own->close(
        {.sqlstate = failure.sqlstate, .text = text, .log_text = said ? kLoginFailed : std::string_view()});
  }
  pool.failure = failure;
  if (is_for_readers(pool) && !is_member_pool(pool) && may_be_failover(pool, failure))
    use<ReplicaReads>().connect_failed(pool, server.member);
  const TimePoint attempted_at = server.connected_at;
  server.close(why);
  if (of_route) host_.suspect_leader();
  // A refusal of this user or database applies to all waiting clients, unless another server will become free.
  if (!refused || others_serve(pool) || is_member_pool(pool)) return;
  for (ClientQueue* queue : {&pool.waiting, &pool.logins, &pool.replicas}) {
    // The refusal may be outdated for a client that arrived after the attempt began. The next attempt decides, if one
    // is running.
    const bool retrying = queue == &pool.logins && may_assign(pool) && !delays_retry(pool);
    while (!queue->empty() && (!retrying || queue->front().request_at <= attempted_at))
      queue->front().close({.sqlstate = failure.sqlstate, .text = failure.text});
  }
}

bool ConnectFailures::primary_decides(Server& server, const Failure& failure) {
  Pool& pool = *server.pool;
  if (!is_for_readers(pool) || is_member_pool(pool) || !failure.from_server || may_be_failover(pool, failure))
    return false;
  const std::string& leader = use<ReplicaReads>().members(pool).leader;
  return !leader.empty() && server.member != leader && directory_.admits_clients(leader) != false;
}

// A member that blocks clients (G4) sends the same error as a reject rule of the operator, so the leader's member key
// decides. Such a refusal is not cached, so that a corrected rule applies immediately.
bool ConnectFailures::is_refused_by_rules(const Server& server, Failure& failure) {
  constexpr Micros kMemberKeyLag = 2s;
  const Pool& pool = *server.pool;
  if (pool.database->route == Route::fixed || !is_from_hba(failure) || held(pool)) return false;
  const std::optional<bool> admits = directory_.admits_clients(server.member);
  const TimePoint since = pool.failure ? pool.failure->hba_since : 0;
  if (admits == false) {
    if (is_for_readers(pool)) failure.hba_since = since;  // its attempts alternate between the members
    return false;
  }
  failure.hba_since = since != 0 ? since : now();
  const bool certain = admits.has_value() || failure.text.starts_with("no pg_hba.conf entry");
  return over(failure.hba_since, server.connected_at, certain ? kMemberKeyLag : settings_.failover_hold_timeout);
}

// PostgreSQL has no connection slot left. True: idle servers of other pools are being closed, so another attempt is
// worthwhile.
bool ConnectFailures::makes_room(const Server& server, const Failure& failure) {
  constexpr Micros kBackendsExit = 700ms;
  if (failure.sqlstate != "53300" || !failure.from_server) return false;
  Pool& pool = *server.pool;
  const auto names = [&](std::string_view kind) { return failure.text.find(kind) != std::string::npos; };
  const int waiting = static_cast<int>(pool.waiting.size()) - pool.connecting + 1;
  const Crowding crowding{server.address,
                          pool.database->name,
                          pool.user,
                          names("for database") ? pool.database->server_name : "",
                          names("for role \"") ? pool.user : "",
                          std::clamp(waiting, 1, std::max(1, pool_size(pool) - pool.servers + 1))};
  const int closed = use<Connector>().give_way(crowding);
  const bool elsewhere = closed < crowding.servers && host_.give_way_elsewhere(crowding);
  if (closed != 0 || (elsewhere && (pool.times.crowded_at == 0 || over(pool.times.crowded_at, now(), 5s))))
    pool.times.crowded_at = now();
  return pool.times.crowded_at != 0 && !over(pool.times.crowded_at, now(), kBackendsExit);
}

// Whether a server has logged in and will become free, perhaps after a promotion. One that is marked for closing will
// not.
bool ConnectFailures::others_serve(const Pool& pool) {
  for (const ServerList* list : {&pool.idle, &pool.assigned, &pool.busy}) {
    for (const Server& server : *list) {
      if ((!server.login || server.arrival.early) && !server.replication && !server.close_when_free) return true;
    }
  }
  return false;
}

}  // namespace pgdba::pool
