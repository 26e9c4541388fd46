#include "pool/closer.h"

#include "pool/login/client_login.h"
#include "pool/pools/pins.h"
#include "pool/pools/routed_reads.h"
#include "wire/pg_build.h"

namespace pgdba::pool {

namespace {

// The client has received part of a message, and would read an error as the rest of it.
bool in_the_middle(const Server& server, const Settings& settings) {
  return server.pass != 0 && server.internal_query == InternalQuery::none && settings.rules.whole_messages;
}

}  // namespace

void Closer::client_gone(Client& client) {
  if (client.server != nullptr && client.server->guard.active()) {
    if (std::string commit = client.server->guard.held_commit(client.server->being_canceled); !commit.empty())
      use<Orphans>().adopt(*client.server, std::move(commit));
  }
  client.close({.text = {}, .log_text = "client unexpected eof"});
}

void Closer::close_client(Client& client, CloseReason reason) {
  std::string last;
  if (client.recovery) reason = use<RecoveryDriver>().close(client, reason, last);
  if (client.read.home != nullptr) {
    client.unlink();
    publish(*client.pool);
    return_home(client);
  }
  if (!reason.text.empty()) host_.log(LogLevel::warning, &client, "pooler error: " + std::string(reason.text));
  if (!client.own) {
    const std::string_view why = !reason.log_text.empty() ? reason.log_text
                                 : !reason.text.empty()   ? reason.text
                                                          : "client close request";
    host_.log(LogLevel::info, &client, "closing because: " + std::string(why));
  }
  if (!reason.text.empty()) {
    host_.log_first(client);
    if (client.login) last += client.login->answer;
    if (client.server == nullptr || !in_the_middle(*client.server, settings_))
      wire::append_error(last, {.severity = reason.severity, .sqlstate = reason.sqlstate, .message = reason.text});
  }
  if (const Slice slice{last.data(), last.size()}; !last.empty()) host_.send(client, {&slice, 1});
  if (client.login) client.login->cancel_sent = reason.log_text == kCancelDelivered;
  client.unlink();
  if (client.pool != nullptr) publish(*client.pool);
  Server* server = client.server;
  const bool asked = server != nullptr && server->internal_query == InternalQuery::session;
  const bool outstanding =
      server != nullptr && !asked &&
      (server->hidden_queries != 0 || !server->requests.clean() || server->transaction.status() != 'I' ||
       server->copying || server->internal_query != InternalQuery::none || server->pass != 0 || client.pass != 0);
  // If the pooler generated the last response, the session state has not been queried yet.
  if (server != nullptr)
    server->session.tracker.leave_behind(client.session.pins() |
                                         (asked || outstanding ? 0 : server->session.tracker.unknown()));
  count_pins(client, 0);
  if (client.pool != nullptr) --client.pool->clients;
  if (client.counted) directory_.forget_client(client, *client.pool->database);
  if (client.owns_pid) ledger_.release_pid(static_cast<uint32_t>(client.cancel_key >> 32));
  if (!use<BackendSignals>().idle()) use<BackendSignals>().client_closed(client);
  use<Registry>().remove_key(client);
  if (server != nullptr) server->detach();
  host_.close(client);
  use<Registry>().free_later(client);
  client.all.unlink();
  if (server == nullptr && client.last_server != 0) use<ServerPicker>().client_closed(client);
  if (server == nullptr) return;
  server->reservation.use_until(0);
  server->parting.cut_off = client.pass != 0;
  if (client.session_mode) server->ended_session = true;
  if (asked) {
    server->move_to(ServerState::busy);  // recycled when it has answered
  } else if (outstanding || client.replication) {
    server->close(reason.text.empty() ? "client disconnect while server was not ready" : reason.text);
  } else {
    server->want_input(true);
    use<Assignment>().release(*server);
  }
}

void Closer::close_server(Server& server, std::string_view why) {
  if (server.orphan) return use<Orphans>().close(server, why);
  server.standby_watch.unlink();
  if (server.observer) server.observer->owner->closed(server, why);
  if (server.observer && server.observer->ready) return use<Observers>().close(server, why);
  Pool& pool = *server.pool;
  if (!server.arrival.failed_as_before) {
    use<ConnectFailures>().flush_log(server);
    host_.log(LogLevel::info, &server, "closing because: " + std::string(why));
  }
  if (server.exports_snapshot) use<ReplicaReads>().snapshot_ended(server);
  use<CancelRequests>().end_cancels(server.id);
  --pool.servers;
  if (server.state == ServerState::connecting || server.state == ServerState::login) --pool.connecting;
  use<Connector>().server_closed(server);
  Client* client = server.client;
  const InternalQuery query = server.internal_query;  // no request of the client is sent before these
  const bool unsent = client != nullptr && (query == InternalQuery::login || query == InternalQuery::position ||
                                            query == InternalQuery::inquiry || query == InternalQuery::catalog ||
                                            query == InternalQuery::handover);
  server.detach();
  if (client != nullptr && client->pass != 0) server.parting.cut_off = true;
  // After a partial message, Terminate would be read as the rest of it, and could complete a Query.
  if (server.state != ServerState::connecting && server.state != ServerState::login && !server.parting.cut_off) {
    std::string bye;
    wire::append_terminate(bye);
    const Slice slice{bye.data(), bye.size()};
    host_.send(server, {&slice, 1});
  }
  host_.close(server);
  use<Registry>().free_later(server);
  if (client != nullptr && !client->closing()) {
    if (client->state == ClientState::welcome)
      pool.replicas.push_back(*client);  // gets another server
    else if (unsent)
      client->state = ClientState::waiting, pool.waiting.push_front(*client);
    else
      client->close(in_the_middle(server, settings_) ? CloseReason{} : use<RecoveryDriver>().close_reason_of(server));
  }
  publish(pool);
  if (server.login) use<ServerVerifier>().poll_promotion(pool, ServerVerifier::Poll::one);
  pool.wake();
  use<Registry>().notify_server_closed();
}

void Closer::server_lost(Server& server, std::string_view why) {
  if (server.orphan) return server.close(why);
  if (server.login || server.state == ServerState::connecting) {  // not accepted yet
    use<ConnectFailures>().login_failed(
        server, {.text = std::string(why), .sqlstate = "08006", .at = now(), .from_server = false});
    return;
  }
  if (server.observer) return server.close(why);
  note_loss(*server.pool);
  if (!server.wants_input()) return;  // its last messages are unread; the host reports the loss again after them
  use<RecoveryDriver>().server_lost(server, LossCause::closed, why);
}

}  // namespace pgdba::pool
