#include "pool/maintenance.h"

#include <algorithm>
#include <string>

#include "pool/pools/login_failures.h"
#include "pool/pools/routed_reads.h"
#include "pool/servers/cluster_state.h"
#include "wire/pg_build.h"

namespace pgdba::pool {

namespace {

// How long a client waits for a busy server when new ones cannot log in because the password has changed.
constexpr Micros kWaitAfterPasswordChange = 2s;
// How long a routed read waits for a connection to its replica.
constexpr Micros kWaitForReplicaPool = 250ms;

void send_notice(Client& client, const std::string& text) {
  std::string notice;
  wire::append_notice(notice, {.severity = "NOTICE", .sqlstate = "00000", .message = text});
  client.send(notice);
}

// Prefers the server that has been idle for longest, and one that no client may want for its sequence values.
void poll_catalog(Pool& pool) {
  const TimePoint now = pool.context->now;
  Server* chosen = nullptr;
  for (Server& server : pool.idle) {
    if (server.close_when_free || server.reservation.is_firm(now) || now < server.catalog.due_time()) continue;
    if (chosen == nullptr || !server.reservation.is_reserved(now)) chosen = &server;
  }
  if (chosen == nullptr) return;
  chosen->catalog.refresh();
  chosen->query_started();
  publish(pool);
}

}  // namespace

// Time spent waiting for a major upgrade does not count. `pool` is null during a login.
bool Maintenance::timed_out(const Pool* pool, TimePoint since, Micros limit) const {
  const bool follows_cluster = pool == nullptr || pool->database->route != Route::fixed;
  return over(follows_cluster ? std::max(since, timeouts_from_) : since, now(), limit);
}

void Maintenance::tick() {
  if (now() < route(Route::primary).upgrade_until) timeouts_from_ = now();
  // An entry with a forced user and min_pool_size has servers before it has clients.
  for (Database* database : directory_.filled()) {
    if (database->forced_user) use<Registry>().pool_for(*database, *database->forced_user, directory_.settings_of(*database->forced_user));
  }
  for (size_t i = 0; i < use<Registry>().pools().size(); ++i) tick_pool(*use<Registry>().pools()[i]);  // a pool may be added meanwhile
  use<ConnectionSlots>().tick();
  tick_clients();
  use<CancelRequests>().tick();
  use<Orphans>().tick();
  use<Observers>().tick();
  use<ReadPositions>().tick();
  if (now() - swept_at_ > 10'000'000) {
    swept_at_ = now();
    use<Registry>().sweep();
  }
}

void Maintenance::tick_pool(Pool& pool) {
  tick_queues(pool);
  tick_servers(pool);
  tick_assigned(pool);
  pool.wake();  // a reservation or a delay may have expired
}

void Maintenance::fill() {
  for (const auto& pool : use<Registry>().pools()) fill(*pool);
}

void Maintenance::fill(Pool& pool) {
  if (pool.catalog.polls) poll_catalog(pool);
  const int least = min_size(pool);
  if (pool.servers < least && now() >= pool.times.makes_way_until && pool.connecting == 0 && may_assign(pool) && !delays_retry(pool) &&
      (pool.clients > 0 || pool.database->forced_user)) {
    use<Connector>().launch(pool, least, Connector::Evict::no);
  }
}

// Behind the recovering clients, a queue is in order of arrival.
void Maintenance::close_overdue(ClientQueue& queue, TimePoint from, Micros limit, const CloseReason& reason) {
  for (auto at = queue.begin(); at != queue.end();) {
    if (timed_out(at->pool, std::max(at->request_at, from), limit)) {
      at->close(reason);
      at = queue.begin();
    } else if (!goes_first(*at++)) {
      return;
    }
  }
}

void Maintenance::tick_queues(Pool& pool) {
  if (is_member_pool(pool)) {
    while (!pool.waiting.empty() && (pool.assigned.empty() || pool.failure) && over(pool.waiting.front().request_at, now(), kWaitForReplicaPool))
      retry_on_primary(pool.waiting.front(), NotRouted::no_replica);
    while (!pool.waiting.empty() && !may_assign(pool)) retry_on_primary(pool.waiting.front(), NotRouted::no_replica);
  }
  const Micros wait_limit = wait_timeout_of(pool);
  const bool moves = pool.database->route != Route::fixed && held(pool);
  const RouteState& state = route(pool.database->route);
  const std::string why = !moves ? "" : state.why.empty() ? "the cluster status is out of date" : state.why;
  // Both limits apply while the primary moves; the error names the shorter one.
  const Micros hold = settings_.failover_hold_timeout;
  const bool hold_ends_first = moves && hold.count() > 0 && (wait_limit.count() == 0 || hold <= wait_limit);
  forget_outdated_failure(pool, directory_);
  while (pool.failure && pool.failure->credentials != 0 && !pool.waiting.empty() && may_assign(pool) &&
         over(pool.waiting.front().request_at, now(), kWaitAfterPasswordChange)) {
    const std::string text = "PostgreSQL no longer accepts the password of this session: connect again (" + pool.failure->text + ")";
    pool.waiting.front().close({.sqlstate = "28P01", .text = text});
  }
  // No server remains that could be released, and new ones cannot log in.
  while (!pool.waiting.empty() && fails_fast(pool)) fail_fast(pool.waiting.front());
  for (ClientQueue* queue : {&pool.waiting, &pool.sessions, &pool.logins, &pool.replicas}) {
    const bool is_in = queue == &pool.waiting || queue == &pool.sessions;
    while (state.rejects && !queue->empty()) queue->front().close({.sqlstate = is_in ? "08006" : "57P03", .text = why});
    if (hold_ends_first && !queue->empty()) {
      // The statement has not been sent. Drivers reconnect after 08006. At login, libpq tries its next host only after 57P03.
      const std::string text = "no primary is available: " + why + " (failover_hold_timeout)";
      close_overdue(*queue, state.held_since, hold, {.sqlstate = is_in ? "08006" : "57P03", .text = text});
    }
    close_overdue(*queue, 0, wait_limit, {.text = "query_wait_timeout"});
    while (!is_in && !queue->empty() && timed_out(&pool, queue->front().connected_at, settings_.client_login_timeout)) {
      queue->front().close({.text = "client_login_timeout (server down)"});
    }
  }
  // As in PgBouncer, the global query_timeout also applies to waiting clients, and that of a user does not.
  for (ClientQueue* queue : {&pool.waiting, &pool.sessions, &pool.logins}) {
    close_overdue(*queue, 0, settings_.query_timeout, {.text = "query_timeout"});
  }
  for (ClientQueue* queue : {&pool.waiting, &pool.sessions}) {
    for (Client& client : *queue) {
      const bool due = over(client.request_at, now(), settings_.query_wait_notify);
      if (!due && !goes_first(client)) break;
      if (!due || client.notified || client.own) continue;
      client.notified = true;
      if (now() < state.upgrade_until) {
        send_notice(client, "PostgreSQL is being upgraded: the statement is queued");
      } else if (moves) {
        const auto most = std::chrono::duration_cast<std::chrono::seconds>(hold_ends_first ? hold : wait_limit).count();
        const std::string what = why == kSwitchover ? "the primary is being moved (" : "no primary is available (";
        send_notice(client, what + why + "): the statement is queued" +
                       (most == 0 ? std::string() : " for at most " + std::to_string(most) + " s"));
      } else {
        send_notice(client, "No server connection available in postgres backend, client being queued");
      }
    }
  }
}

// Applies the timeouts of servers that have no client.
void Maintenance::tick_servers(Pool& pool) {
  const Micros lifetime = pool.database->server_lifetime.value_or(settings_.server_lifetime);
  const int size = pool_size(pool);
  const Micros spread = lifetime / std::max(1, size);  // so that they do not all expire at once
  std::vector<Server*> ending;
  int ended = 0;
  int too_many = size == 0 ? 0 : pool.servers - size - reserve_size(pool);
  for (Server& server : pool.idle) {
    if (server.close_when_free || pool.paused || context_.paused) {
      ending.push_back(&server);
    } else if (over(server.since, now(), settings_.server_idle_timeout) && pool.servers - static_cast<int>(ending.size()) > min_size(pool)) {
      server.close_reason = "server idle timeout";
      ending.push_back(&server);
    } else if (over(server.connected_at, now(), lifetime) && ended == 0 && now() - pool.times.lifetime_ended_at >= spread.count()) {
      server.close_reason = "server lifetime over";
      pool.times.lifetime_ended_at = now();
      ++ended;
      ending.push_back(&server);
    } else if (too_many > 0) {
      server.close_reason = "too many servers in the pool";
      --too_many;
      ending.push_back(&server);
    }
  }
  for (Server& server : pool.arriving) {
    if (over(server.connected_at, now(), settings_.server_connect_timeout)) {
      server.close_reason = "connect timeout";
      ending.push_back(&server);
    }
  }
  // An internal query has not been answered. A reset has no time limit, and a confirmation has its own.
  for (Server& server : pool.busy) {
    const bool late = server.arrival.early ? over(server.arrival.since, now(), kPromotionTakes) : over(server.since, now(), settings_.server_connect_timeout);
    if (server.internal_query != InternalQuery::none && server.internal_query != InternalQuery::reset && !server.confirmation && late) {
      server.close_reason = server.arrival.early ? kNotYetPrimary : "server does not answer";
      ending.push_back(&server);
    }
  }
  for (Server* server : ending) {
    if (server->login || server->state == ServerState::connecting || server->state == ServerState::login) {
      use<ConnectFailures>().login_failed(*server, {.text = server->close_reason, .sqlstate = "08006", .at = now(), .from_server = false});
    } else {
      server->close(server->close_reason.empty() ? "pause mode" : server->close_reason);
    }
  }
}

// Applies the timeouts of running transactions. A user's settings override the global ones.
void Maintenance::tick_assigned(Pool& pool) {
  std::vector<std::pair<Client*, std::string_view>> over_time;
  for (Server& server : pool.assigned) {
    Client* client = server.client;
    // A replication connection or a session might never release its obsolete server.
    const bool outstanding = !server.requests.empty() || server.transaction.status() != 'I' || server.copying || server.internal_query != InternalQuery::none;
    const bool obsolete = server.replication || (settings_.server_fast_close && client != nullptr && (client->session_mode || client->session.pins() != 0) && !outstanding);
    if (server.close_when_free && obsolete && client != nullptr) {
      over_time.emplace_back(client, server.close_reason.empty() ? "database configuration changed" : std::string_view(server.close_reason));
      continue;
    }
    if (client == nullptr || client->own) continue;
    server.guard.release_slow_output(client->request_at);
    const User* user = client->user;
    const Micros query = user != nullptr && user->query_timeout ? *user->query_timeout : settings_.query_timeout;
    const Micros idle = user != nullptr && user->idle_transaction_timeout ? *user->idle_transaction_timeout : settings_.idle_transaction_timeout;
    const Micros whole = user != nullptr && user->transaction_timeout ? *user->transaction_timeout : settings_.transaction_timeout;
    if (!server.requests.empty() && timed_out(&pool, std::max(client->request_at, server.copied_at), query)) {
      over_time.emplace_back(client, "query timeout");
    } else if (server.requests.empty() && server.transaction.status() != 'I' && over(std::max(client->input_at, server.since), now(), idle)) {
      over_time.emplace_back(client, "idle transaction timeout");
    } else if ((server.transaction.status() != 'I' || !server.requests.empty()) && timed_out(&pool, client->transaction_at, whole)) {
      over_time.emplace_back(client, "transaction timeout");
    }
  }
  for (auto& [client, why] : over_time) {
    const std::string text(why);  // it may belong to the server that is being closed
    client->close({.text = text});
  }
}

void Maintenance::tick_clients() {
  const bool limits_idle = settings_.client_idle_timeout.count() != 0 || directory_.has_user_idle_timeouts();
  if (!limits_idle && !timed_out(nullptr, oldest_login_, settings_.client_login_timeout)) return;
  oldest_login_ = now();
  for (auto at = use<Registry>().clients().begin(); at != use<Registry>().clients().end();) {
    Client& client = *at;
    ++at;  // closing removes it from the list
    if (client.state == ClientState::login) {
      if (timed_out(nullptr, client.connected_at, settings_.client_login_timeout)) client.close({.text = "client_login_timeout"});
      else oldest_login_ = std::min(oldest_login_, client.connected_at);
      continue;
    }
    const Micros idle = client.user != nullptr && client.user->client_idle_timeout ? *client.user->client_idle_timeout
                                                                                     : settings_.client_idle_timeout;
    if (client.state == ClientState::idle && over(client.input_at, now(), idle)) {
      client.close({.text = "client_idle_timeout"});
    }
  }
}

}  // namespace pgdba::pool
