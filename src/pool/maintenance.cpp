// What happens by time: three times a second.
#include <algorithm>
#include <string>

#include "pool/core.h"
#include "pool/login/client_login.h"
#include "pool/servers/cluster_state.h"

namespace pgdba::pool {

namespace {

// A client waits so long for a busy server when no new one can log in because the password has changed.
constexpr Micros kWaitAfterPasswordChange = 2s;

}  // namespace

// Time spent waiting for a major upgrade does not count. `pool` is null during a login.
bool Core::timed_out(const Pool* pool, Moment since, Micros limit) const {
  const bool follows_cluster = pool == nullptr || pool->database->route != Route::fixed;
  return over(follows_cluster ? std::max(since, timeouts_from_) : since, now_, limit);
}

void Core::tick() {
  if (now_ < route(Route::primary).upgrade_until) timeouts_from_ = now_;
  refusal_.tick();
  // An entry with a forced user and min_pool_size has servers before it has clients.
  for (Database* database : directory_.filled()) {
    if (database->forced_user) pool_for(*database, *database->forced_user, directory_.settings_of(*database->forced_user));
  }
  for (size_t i = 0; i < pools_.size(); ++i) tick_pool(*pools_[i]);  // a pool may be added meanwhile
  tick_clients();
  tick_cancels();
  orphans_.tick();
  if (now_ - swept_at_ > 10'000'000) {
    swept_at_ = now_;
    statement_relay_.sweep();
    parameters_.sweep();
    catalog_reader_.sweep();
  }
}

void Core::tick_pool(Pool& pool) {
  tick_queues(pool);
  tick_servers(pool);
  tick_lent(pool);
  if (!pool.idle.empty() && !pool.waiting.empty()) serve_queue(pool);  // a reservation may have expired
  if (pool.catalog.polls) catalog_reader_.tick(pool);
  publish(pool);
  open_servers(pool);
  login_checks_.serve_newcomers(pool);
  const int least = min_size(pool);
  if (pool.servers < least && now_ >= pool.times.makes_way_until && pool.connecting == 0 && may_lend(pool) && !too_early(pool) &&
      (pool.clients > 0 || pool.database->forced_user)) {
    launch(pool, least, Evict::no);
  }
}

// The queues are in order of arrival, so that the head decides.
void Core::tick_queues(Pool& pool) {
  const Micros wait_limit = pool.user_settings != nullptr && pool.user_settings->query_wait_timeout
                                ? *pool.user_settings->query_wait_timeout
                                : pool.database->query_wait_timeout.value_or(settings_.query_wait_timeout);
  const bool moves = pool.database->route != Route::fixed && held(pool);
  const RouteState& state = route(pool.database->route);
  const std::string why = !moves ? "" : state.why.empty() ? "the cluster status is out of date" : state.why;
  // Both limits count while the primary moves; the one that ends first gives its name.
  const Micros hold = settings_.failover_hold_timeout;
  const bool hold_ends_first = moves && hold.count() > 0 && (wait_limit.count() == 0 || hold <= wait_limit);
  forget_outdated_failure(pool);
  while (pool.failure && pool.failure->credentials != 0 && !pool.waiting.empty() && may_lend(pool) &&
         over(pool.waiting.front().request_at, now_, kWaitAfterPasswordChange)) {
    const std::string text = "PostgreSQL no longer accepts the password of this session: connect again (" + pool.failure->text + ")";
    close_client(pool.waiting.front(), {.sqlstate = "28P01", .text = text});
  }
  // The last server that could have come back has gone, and no new one gets in.
  while (!pool.waiting.empty() && fails_fast(pool)) fail_fast(pool.waiting.front());
  for (ClientQueue* queue : {&pool.waiting, &pool.sessions, &pool.newcomers, &pool.replicas}) {
    const bool is_in = queue == &pool.waiting || queue == &pool.sessions;
    while (state.rejects && !queue->empty()) close_client(queue->front(), {.sqlstate = is_in ? "08006" : "57P03", .text = why});
    while (hold_ends_first && !queue->empty() && timed_out(&pool, queue->front().request_at, hold)) {
      // Nothing of the statement has left, and its session ends here: a broken connection, which drivers open again. At login
      // 57P03 says more: libpq goes on to the next host of its list for nothing else.
      const std::string text = "no primary is available: " + why + " (failover_hold_timeout)";
      close_client(queue->front(), {.sqlstate = is_in ? "08006" : "57P03", .text = text});
    }
    while (!queue->empty() && timed_out(&pool, queue->front().request_at, wait_limit)) {
      close_client(queue->front(), {.text = "query_wait_timeout"});
    }
    while (!is_in && !queue->empty() && timed_out(&pool, queue->front().connected_at, settings_.client_login_timeout)) {
      close_client(queue->front(), {.text = "client_login_timeout (server down)"});
    }
  }
  // A user's own query_timeout counts for what runs, the general one for what waits, too; as in PgBouncer.
  for (ClientQueue* queue : {&pool.waiting, &pool.sessions, &pool.newcomers}) {
    while (!queue->empty() && timed_out(&pool, queue->front().request_at, settings_.query_timeout)) {
      close_client(queue->front(), {.text = "query_timeout"});
    }
  }
  for (ClientQueue* queue : {&pool.waiting, &pool.sessions}) {
    for (Client& client : *queue) {
      if (!over(client.request_at, now_, settings_.query_wait_notify)) break;
      if (client.notified || client.own) continue;
      client.notified = true;
      if (now_ < state.upgrade_until) {
        send_error(client, "NOTICE", "00000", "PostgreSQL is being upgraded: the statement is queued");
      } else if (moves) {
        const auto most = std::chrono::duration_cast<std::chrono::seconds>(hold_ends_first ? hold : wait_limit).count();
        const std::string what = why == kSwitchover ? "the primary is being moved (" : "no primary is available (";
        send_error(client, "NOTICE", "00000",
                   what + why + "): the statement is queued" +
                       (most == 0 ? std::string() : " for at most " + std::to_string(most) + " s"));
      } else {
        send_error(client, "NOTICE", "00000", "No server connection available in postgres backend, client being queued");
      }
    }
  }
}

// Servers that nobody has: their time may be over.
void Core::tick_servers(Pool& pool) {
  const Micros lifetime = pool.database->server_lifetime.value_or(settings_.server_lifetime);
  const int size = pool_size(pool);
  const Micros spread = lifetime / std::max(1, size);  // so that not all end at once
  std::vector<Server*> ending;
  int ended = 0;
  int too_many = size == 0 ? 0 : pool.servers - size - reserve_size(pool);
  for (Server& server : pool.idle) {
    if (server.close_when_free || pool.paused || paused_) {
      ending.push_back(&server);
    } else if (over(server.since, now_, settings_.server_idle_timeout) && pool.servers - static_cast<int>(ending.size()) > min_size(pool)) {
      server.close_reason = "server idle timeout";
      ending.push_back(&server);
    } else if (over(server.connected_at, now_, lifetime) && ended == 0 && now_ - pool.times.lifetime_ended_at >= spread.count()) {
      server.close_reason = "server lifetime over";
      pool.times.lifetime_ended_at = now_;
      ++ended;
      ending.push_back(&server);
    } else if (too_many > 0) {
      server.close_reason = "too many servers in the pool";
      --too_many;
      ending.push_back(&server);
    }
  }
  for (Server& server : pool.arriving) {
    if (over(server.connected_at, now_, settings_.server_connect_timeout)) {
      server.close_reason = "connect timeout";
      ending.push_back(&server);
    }
  }
  // A question of ours that nobody answers. A reset may take its time.
  for (Server& server : pool.busy) {
    const bool late = server.arrival.early ? over(server.arrival.since, now_, kPromotionTakes) : over(server.since, now_, settings_.server_connect_timeout);
    if (server.chore != Chore::none && server.chore != Chore::reset && late) {
      server.close_reason = server.arrival.early ? kNotYetPrimary : "server does not answer";
      ending.push_back(&server);
    }
  }
  for (Server* server : ending) {
    if (server->dead) continue;
    if (server->login || server->state == ServerState::connecting || server->state == ServerState::login) {
      login_failed(*server, {.text = server->close_reason, .sqlstate = "08006", .at = now_, .from_server = false});
    } else {
      close_server(*server, server->close_reason.empty() ? "pause mode" : server->close_reason);
    }
  }
}

int Core::min_size(const Pool& pool) const {
  const int wanted = pool.database->min_pool_size.value_or(settings_.min_pool_size);
  const int most = configured_size(pool);
  return most == 0 ? wanted : std::min(wanted, most);
}

// Limits on what runs. A user's own settings go before the process'.
void Core::tick_lent(Pool& pool) {
  std::vector<std::pair<Client*, std::string_view>> over_time;
  for (Server& server : pool.lent) {
    Client* client = server.client;
    // An obsolete one: a replication connection may last for ever, and a session as well.
    const bool owes = !server.requests.empty() || server.transaction.status() != 'I' || server.copying || server.chore != Chore::none;
    const bool obsolete = server.replication || (settings_.server_fast_close && client != nullptr && (client->session_mode || client->session.pins != 0) && !owes);
    if (server.close_when_free && obsolete && client != nullptr) {
      over_time.emplace_back(client, server.close_reason.empty() ? "database configuration changed" : std::string_view(server.close_reason));
      continue;
    }
    if (client == nullptr || client->own) continue;
    if (!server.guard.withheld.empty()) guard_.release_slow_output(server);
    const User* user = client->user;
    const Micros query = user != nullptr && user->query_timeout ? *user->query_timeout : settings_.query_timeout;
    const Micros idle = user != nullptr && user->idle_transaction_timeout ? *user->idle_transaction_timeout : settings_.idle_transaction_timeout;
    const Micros whole = user != nullptr && user->transaction_timeout ? *user->transaction_timeout : settings_.transaction_timeout;
    if (!server.requests.empty() && timed_out(&pool, client->request_at, query)) {
      over_time.emplace_back(client, "query timeout");
    } else if (server.requests.empty() && server.transaction.status() != 'I' && over(std::max(client->input_at, server.since), now_, idle)) {
      over_time.emplace_back(client, "idle transaction timeout");
    } else if ((server.transaction.status() != 'I' || !server.requests.empty()) && timed_out(&pool, client->transaction_at, whole)) {
      over_time.emplace_back(client, "transaction timeout");
    }
  }
  for (auto& [client, why] : over_time) {
    const std::string text(why);  // may be a server's that ends now
    close_client(*client, {.text = text});
  }
}

void Core::tick_clients() {
  if (settings_.client_idle_timeout.count() == 0 && settings_.client_login_timeout.count() == 0) return;
  for (auto at = clients_.begin(); at != clients_.end();) {
    Client& client = *at;
    ++at;  // closing takes it out of the list
    if (client.state == ClientState::login) {
      if (timed_out(nullptr, client.connected_at, settings_.client_login_timeout)) close_client(client, {.text = "client_login_timeout"});
      continue;
    }
    const Micros idle = client.user != nullptr && client.user->client_idle_timeout ? *client.user->client_idle_timeout
                                                                                     : settings_.client_idle_timeout;
    if (client.state == ClientState::idle && over(client.input_at, now_, idle)) {
      close_client(client, {.text = "client_idle_timeout"});
    }
  }
}

}  // namespace pgdba::pool
