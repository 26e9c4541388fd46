#include "pool/relay/dispatcher.h"

#include <algorithm>

#include "pool/login/client_login.h"
#include "pool/pools/routed_reads.h"

namespace pgdba::pool {

void Dispatcher::client_input(Client& client, std::string_view bytes) {
  client.input_at = now();
  client.read.uncovered += bytes.size();
  if (client.recovery && !bytes.empty()) [[unlikely]]
    return use<RecoveryDriver>().input(client, bytes);
  const size_t fresh = bytes.size();
  std::string joined;
  if (!client.held.empty()) {
    joined.swap(client.held);
    joined.append(bytes);
    bytes = joined;
  }
  size_t done = 0;
  if (client.state == ClientState::login) {
    done = use<ClientAuthenticator>().input(client, bytes);
    if (client.login && client.login->cancel_key) use<CancelRequests>().cancel_requested(client);
  } else if (client.pool != nullptr) {
    client.pool->stats.received += fresh;
  }
  // Each step can change the state, and the next one continues with the remaining input.
  if (takes_input(client, ClientState::console)) done += host_.console_input(client, bytes.substr(done));
  if (takes_input(client, ClientState::idle)) done += idle_input(client, bytes.substr(done));
  if (takes_input(client, ClientState::active) && client.server->internal_query == InternalQuery::none) {
    if (client.server->copying) client.server->copied_at = now();
    std::string_view requests = bytes.substr(done);
    if (client.visits_replica) [[unlikely]]
      requests = examined_part(client, requests);
    if (!requests.empty() || !client.visits_replica) done += use<RequestRelay>().forward(client, requests);
  }
  keep_rest(client, joined, bytes, done);
}

void Dispatcher::resume(Conn& conn) {
  if (conn.closing()) return;
  if (!conn.is_client) return server_input(static_cast<Server&>(conn), {});
  auto& client = static_cast<Client&>(conn);
  if (client.server != nullptr && client.server->internal_query == InternalQuery::none) client.pace(*client.server);
  client_input(client, {});
}

void Dispatcher::keep_rest(Conn& conn, std::string& joined, std::string_view bytes, size_t done) {
  if (done >= bytes.size()) return;
  if (joined.empty()) {
    conn.held.assign(bytes.substr(done));
    return;
  }
  joined.erase(0, done);
  conn.held = std::move(joined);
}

// Reads the input of a client without a server, up to the first message that needs one, and then requests a server.
size_t Dispatcher::idle_input(Client& client, std::string_view in) {
  size_t done = 0;
  while (done < in.size()) {
    if (client.pass != 0) {  // the rest of an ignored message
      const size_t more = std::min<size_t>(client.pass, in.size() - done);
      client.pass -= static_cast<uint32_t>(more);
      done += more;
      continue;
    }
    const size_t have = in.size() - done;
    if (have < wire::kHeadSize) return done;
    const char type = in[done];
    const uint32_t length = wire::load_u32(in.data() + done + 1);
    if (length < wire::kMinLength || length > settings_.max_packet_size || !wire::is_frontend_type(type)) {
      client.close({.text = "unknown pkt"});
      return in.size();
    }
    const size_t size = size_t{length} + 1;
    if (type == wire::frontend::terminate) {
      client.close({});
      return in.size();
    }
    // Left over from a COPY that the server has refused already; PostgreSQL ignores these, too.
    if (type == wire::frontend::copy_data || type == wire::frontend::copy_done || type == wire::frontend::copy_fail) {
      client.pass = static_cast<uint32_t>(size);
      continue;
    }
    if (size > have && size <= kCollect) return done;
    if (!use<ReadGate>().takes(client, in.substr(done))) use<Assignment>().request_server(client, in.substr(done));
    return done;
  }
  return done;
}

void Dispatcher::drained(Conn& conn) {
  conn.backlog = false;
  if (conn.is_client) {
    auto& client = static_cast<Client&>(conn);
    if (client.server != nullptr) {
      client.server->pace(client);
      if (client.server->internal_query == InternalQuery::none) client.pace(*client.server);
    }
  } else {
    auto& server = static_cast<Server&>(conn);
    if (server.client != nullptr && server.internal_query == InternalQuery::none) server.client->pace(server);
  }
}

[[gnu::always_inline]] inline size_t Dispatcher::relay_responses(Server& server, std::string_view in) {
  const bool gated = server.reads_changes;
  if (gated) [[unlikely]]
    in = use<ChangeGate>().cleared_part(server, in);
  size_t done = in.empty() || server.overlap.active() ? 0 : use<ResponseRelay>().forward(server, in);
  // The relay stops at a warning that activates the overlap.
  if (done < in.size() && server.overlap.active() && server.hidden_queries == 0) [[unlikely]]
    done += use<CanceledCommits>().forward(server, in.substr(done));
  if (gated) [[unlikely]]
    ChangeGate::limit_input(server);
  return done;
}

void Dispatcher::server_input(Server& server, std::string_view bytes) {
  if (server.state == ServerState::connecting) return;
  server.received += bytes.size();
  std::string joined;
  if (!server.held.empty()) {
    joined.swap(server.held);
    joined.append(bytes);
    bytes = joined;
  }
  size_t done = 0;
  if (server.state == ServerState::login) {
    done = use<ServerAuthenticator>().input(server, bytes);
  } else if (server.orphan) [[unlikely]] {
    done = use<Orphans>().responses(server, bytes);
  } else if (server.internal_query != InternalQuery::none) {
    done = use<InternalQueries>().responses(server, bytes);
  } else if (server.client != nullptr) {
    if (server.copying) server.copied_at = now();
    if (server.hidden_queries != 0) [[unlikely]] {
      const bool held = server.session.reset.holds_input();
      done = use<HiddenQueries>().responses(server, bytes);
      // At once, so that the rest of a pipeline runs on the same server.
      if (held && !server.session.reset.holds_input() && !server.closing()) resume(*server.client);
    }
    if (done < bytes.size() && server.hidden_queries == 0)
      done += relay_responses(server, {bytes.data() + done, bytes.size() - done});
  } else if (server.observer && server.observer->ready) {
    done = use<Observers>().responses(server, bytes);
  } else {
    done = use<InternalQueries>().idle_responses(server, bytes);
  }
  keep_rest(server, joined, bytes, done);
}

}  // namespace pgdba::pool
