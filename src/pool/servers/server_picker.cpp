#include "pool/servers/server_picker.h"

#include <algorithm>

#include "pool/pools/login_failures.h"
#include "wire/pg_parse.h"

namespace pgdba::pool {

namespace {

constexpr Micros kReservation = 1s, kFirmReservation = 250ms;
constexpr Micros kActive = 1s;  // after a client's last transaction
constexpr Micros kLongestWaitForGrowth = 250ms;
constexpr Micros kBeforeReplacement = 50ms;  // a busy server of the right member is cheaper than a new one

Traces traces_of_next(const Client& client, std::string_view input) {
  wire::Message message;
  if (wire::read_message(input, message) != wire::Scan::complete) return {};
  if (message.type == wire::frontend::query || message.type == wire::frontend::parse) {
    const std::string_view text = text_of(input.substr(0, message.size()));
    return may_leave_traces(text) ? traces_of(text) : Traces{};
  }
  const auto bind = message.type == wire::frontend::bind ? wire::parse_bind(message.body) : std::nullopt;
  if (!bind) return {};
  const StatementRef* statement =
      bind->statement.empty() ? &client.statements.unnamed() : client.statements.find(bind->statement);
  return statement != nullptr && *statement ? (*statement)->traces : Traces{};
}

}  // namespace

Server* ServerPicker::last_server(const Client& client) {
  for (Server& server : client.pool->idle) {
    if (server.id == client.last_server) return server.reservation.last_client() == client.id ? &server : nullptr;
  }
  return nullptr;
}

bool ServerPicker::can_grow(const Pool& pool) const {
  const int size = pool_size(pool);
  const int servers = pool.share == nullptr ? pool.servers : pool.share->servers.load();
  return !pool.failure && now() >= pool.times.full_until && (size == 0 || servers < size || pool.connecting > 0);
}

// PostgreSQL fixes temp_buffers when a session first uses a temporary table.
bool ServerPicker::fits(const Server& server, const Client& client) const {
  if (client.reader && !client.reader->wanted.empty() && server.member != client.reader->wanted) return false;
  if (!server.session.tracker.temp_buffers() || server.reservation.last_client() == client.id || server.pool->failure)
    return true;
  const std::string* wanted = find_setting(client.parameters->own, "temp_buffers");
  return !client.sets_temp_buffers && (wanted == nullptr || *wanted == *server.session.tracker.temp_buffers());
}

bool ServerPicker::prefers_last_server(const Client& client) const {
  return client.session.has_drawn() || (resets_servers(client) && !settings_.server_round_robin);
}

// An idle server beside a queue is one that the waiting clients leave to its last client.
ServerPicker::Turn ServerPicker::prepare(Client& client, std::string_view input) {
  Pool& pool = *client.pool;
  Server* last = !pool.waiting.empty() && prefers_last_server(client) ? last_server(client) : nullptr;
  const bool reserved = last != nullptr && is_reserved(*last);
  if (!reserved && !pool.session.has_used_temp_tables) return last != nullptr ? Turn::first : Turn::queue;
  const Traces traces = traces_of_next(client, input);
  client.sets_temp_buffers = std::ranges::count(traces.settings, "temp_buffers") != 0;
  if (!reserved || (traces.kinds & trace::sequence) != 0) return last != nullptr ? Turn::first : Turn::queue;
  last->reservation.cancel();
  return Turn::after_queue;
}

Server* ServerPicker::pick(Pool& pool, const Client& client) const {
  const bool round_robin = settings_.server_round_robin;
  if (prefers_last_server(client)) {
    Server* last = last_server(client);
    if (last != nullptr && fits(*last, client) && (!round_robin || is_reserved(*last))) return last;
    // It holds the client's sequence values, or no other client has to wait behind this one.
    const auto returns_soon = [&](const Server& server) {
      return server.internal_query == InternalQuery::catalog && server.id == client.last_server &&
             server.reservation.last_client() == client.id;
    };
    const bool alone = pool.waiting.empty() || &pool.waiting.front() == &pool.waiting.back();
    if (last == nullptr && client.session.has_drawn() && (client.session.asks_sequences() || alone) &&
        std::ranges::any_of(pool.busy, returns_soon))
      return nullptr;
  }
  Server *available = nullptr, *in_use = nullptr, *reserved = nullptr;
  for (Server& server : pool.idle) {
    if (!fits(server, client)) continue;
    if (is_reserved(server)) {
      if (!server.reservation.is_firm(now())) reserved = &server;
    } else if (is_in_use(server)) {
      in_use = &server;
    } else {
      available = &server;
      if (!round_robin) break;
    }
  }
  if (available != nullptr || (in_use == nullptr && reserved == nullptr)) return available;
  if (!can_grow(pool)) return in_use != nullptr ? in_use : reserved;
  return over(client.request_at, now(), kLongestWaitForGrowth) ? in_use : nullptr;
}

bool ServerPicker::could_move(const Pool& pool, const Client& client) const {
  return std::ranges::any_of(pool.idle, [&](const Server& server) {
    return is_in_use(server) && fits(server, client) && !server.reservation.is_firm(now());
  });
}

Server* ServerPicker::spare(Pool& pool) const {
  for (Server& server : pool.idle) {
    if (server.reservation.is_firm(now())) continue;
    if ((!is_reserved(server) && !is_in_use(server)) || !can_grow(pool)) return &server;
  }
  return nullptr;
}

bool ServerPicker::has_server_of(const Pool& pool, const Client& client) {
  const auto is_of_member = [&](const Server& server) {
    return server.member == client.reader->wanted && (server.client == nullptr || server.client->session.pins() == 0);
  };
  return client.reader &&
         (std::ranges::any_of(pool.assigned, is_of_member) || std::ranges::any_of(pool.busy, is_of_member));
}

void ServerPicker::released(Server& server, const Client& client) const {
  const bool keeps = resets_servers(client) && !settings_.server_round_robin && !client.own;
  server.reservation.use_until(keeps ? now() + kActive.count() : 0);
  const uint32_t draw = server.session.sequences.take_draw();
  if (draw == 0) return;
  const bool firm = std::ranges::count(server.pool->session.followed_draws, draw) != 0;
  server.reservation.reserve(draw, firm, now() + (firm ? kFirmReservation : kReservation).count());
}

void ServerPicker::client_closed(const Client& client) {
  Server* last = last_server(client);
  if (last == nullptr || (!is_reserved(*last) && !is_in_use(*last))) return;
  last->reservation.cancel();
  last->reservation.use_until(0);
  client.pool->wake();
}

Server* ServerPicker::replaceable(Pool& pool) const {
  if (pool.waiting.empty() || pool.connecting != 0 || delays_retry(pool)) return nullptr;
  const Client& client = pool.waiting.front();
  if (has_server_of(pool, client) && !over(client.request_at, now(), kBeforeReplacement)) return nullptr;
  const auto unfit = std::find_if(pool.idle.rbegin(), pool.idle.rend(),
                                  [&](const Server& server) { return !fits(server, client) && !is_reserved(server); });
  return unfit != pool.idle.rend() ? &*unfit : nullptr;
}

}  // namespace pgdba::pool
