#include "pool/servers/assignment.h"

#include <algorithm>
#include <utility>

#include "pool/catalog/catalog_reader.h"
#include "pool/closer.h"
#include "pool/login/admission.h"
#include "pool/login/connect_failures.h"
#include "pool/login/login_checks.h"
#include "pool/recovery/commit_confirmer.h"
#include "pool/recovery/recovery_driver.h"
#include "pool/relay/internal_queries.h"
#include "pool/relay/request_relay.h"
#include "pool/servers/connection_slots.h"
#include "pool/servers/connector.h"
#include "pool/servers/queue_order.h"
#include "pool/servers/preconnect.h"
#include "pool/servers/replica_reads.h"
#include "pool/servers/server_picker.h"
#include "pool/servers/worker_sharing.h"
#include "pool/session/session_reset.h"
#include "pool/session/session_settings.h"

namespace pgdba::pool {

void Assignment::request_server(Client& client, std::string_view input) {
  Pool& pool = *client.pool;
  client.request_at = now();
  client.notified = false;
  bool first = ((!pool.waiting.empty() && !pool.idle.empty()) || pool.has_used_temp_tables) && use<ServerPicker>().prepare(client, input);
  if (is_for_readers(pool)) {
    use<ReplicaReads>().route(client);
    first = true;  // no waiting client wants an idle server
  }
  if ((pool.waiting.empty() || first) && assign(pool, client)) return;
  if (pool.failure) use<ConnectFailures>().forget_outdated_failure(pool);
  if (pool.failure && use<ConnectFailures>().fails_fast(pool)) return use<ConnectFailures>().fail_fast(client);
  client.state = ClientState::waiting;
  want_input(client, false);
  if (goes_first(client)) [[unlikely]] {
    pool.waiting.insert(std::ranges::find_if_not(pool.waiting, goes_first), client);
    ConnectionSlots::reconsider(pool);
    return pool.wake();
  }
  pool.waiting.push_back(client);
  use<WorkerSharing>().publish(pool);
  use<Connector>().open_servers(pool);
}

void Assignment::serve(Pool& pool) {
  serve_queue(pool);
  use<Connector>().open_servers(pool);
  use<LoginChecks>().serve_logins(pool);
  use<Preconnector>().replace_idle_servers(pool);
}

// False: there is no idle server, or the client waits while one is checked.
bool Assignment::assign(Pool& pool, Client& client) {
  if (!may_assign(pool)) return false;
  while (!pool.idle.empty()) {
    Server* chosen = use<ServerPicker>().pick(pool, client);
    if (chosen == nullptr) return false;
    Server& server = *chosen;
    if (server.close_when_free) {
      server.close(server.close_reason);
      continue;
    }
    if (const uint32_t losses = losses_of(pool); server.check.losses != losses && settings_.server_check_query) [[unlikely]] {
      server.check.losses = losses;
      use<InternalQueries>().start(server, InternalQuery::check, *settings_.server_check_query);
      continue;
    }
    if (settings_.server_check_query && now() - server.since > settings_.server_check_delay.count()) {
      use<InternalQueries>().start(server, InternalQuery::check, *settings_.server_check_query);
      // It serves the queue when it has answered. Without round robin, the others have been idle even longer.
      if (!settings_.server_round_robin) return false;
      continue;
    }
    if (server.term < route(pool.database->route).term && settings_.rules.newest_term_only) {
      server.close("the primary has moved");
      continue;
    }
    link(server, client);
    return true;
  }
  return false;
}

void Assignment::link(Server& server, Client& client) {
  Pool& pool = *server.pool;
  client.state = ClientState::active;
  client.server = &server;
  server.client = &client;
  server.check.used = true;
  server.guard.mode = RecoveryMode::off;
  use<CatalogReader>().assigned(server);
  if (server.left.reserved_until != 0 || server.left.firmly_reserved) use<ServerPicker>().assigned(server, client);
  const bool moved = server.left.last_client != client.id || client.last_server != server.id;
  server.reset.due = (server.reset.due || (moved && server.left.last_client != 0)) && resets_servers(client);
  server.left.stranger = server.left.stranger || moved;
  server.left.last_client = client.id;
  client.last_server = server.id;
  server.naming.own_unnamed = server.left.undone = false;
  move_to(server, ServerState::active, pool.assigned);
  ++pool.stats.assignments;
  pool.stats.wait_us += static_cast<uint64_t>(now() - client.request_at);
  if (client.session.greeting.version != pool.welcome.version) [[unlikely]] use<Admission>().report_changes(client);
  if (client.session.role.contradicts(server.role)) [[unlikely]]
    return client.close({.sqlstate = "28000", .text = "the role of this session has been dropped: connect again"});
  if (client.recovery && use<RecoveryDriver>().inquires(server)) [[unlikely]] return;
  if (!server.catalog) [[unlikely]] use<CatalogReader>().catalog_of(server);
  if (!client.session.has_baseline && use<CatalogReader>().reads_baseline(server)) return;
  if (client.reader && use<ReplicaReads>().checks_position(server)) return;
  if (use<SessionReset>().assigned(server)) return;
  if (client.session.greeting.unchecked && server.start) [[unlikely]] return use<LoginChecks>().check_before_first_statement(server);
  if (server.parameters != client.session.parameters && settings_.rules.own_parameters && use<SessionSettings>().fit_settings(server, client)) return;
  client.session.greeting.unproved = false;
  pace(client, server);
  pace(server, client);
}

void Assignment::requeue(Client& client) {
  Server& server = *client.server;
  Pool& pool = *server.pool;
  unlink(server);
  client.state = ClientState::waiting;
  want_input(client, false);
  if (!client.dead) pool.waiting.push_front(client);
  use<WorkerSharing>().publish(pool);
  release(server);
  pool.wake();
}

void Assignment::unlink(Server& server) {
  Client* client = server.client;
  if (client == nullptr) return;
  use<ServerPicker>().released(server, *client);
  use<SessionReset>().released(server, *client);
  if (server.left.exports_snapshot) [[unlikely]] use<ReplicaReads>().snapshot_ended(server);
  server.parting.cut_off = client->pass != 0;
  client->server = nullptr;
  client->state = ClientState::idle;
  if (client->session_mode) server.left.reset_due = true;
  server.client = nullptr;
  server.cancel_again = false;
  server.naming.forgets = server.naming.stalled = server.naming.looks = false;
  if (server.naming.changed) [[unlikely]] server.naming.changed = nullptr;
  server.ours.preface.clear();
  server.guard.journal.reset();
  if (server.left.traces.kinds != 0) [[unlikely]] server.left.traces = {};
  if (!server.ours.portal_resets.empty()) [[unlikely]] server.ours.portal_resets.clear();
  want_input(*client, true);
  want_input(server, true);
}

void Assignment::release(Server& server) {
  unlink(server);
  if (server.being_canceled) {  // the cancel request could hit the next client, or the reset query
    move_to(server, ServerState::busy, server.pool->busy);
    return;
  }
  recycle(server);
}

void Assignment::recycle(Server& server) {
  if (server.dead) return;
  server.left.draw = 0;
  server.check.has_served = true;
  if (server.left.exports_snapshot) [[unlikely]] use<ReplicaReads>().snapshot_ended(server);
  if (server.outdated) return server.close(server.close_reason.empty() ? "the defaults of its role or database have changed" : server.close_reason);
  if (server.close_when_free || server.pool->database->server_lifetime.value_or(settings_.server_lifetime).count() == 0) {
    server.close(server.close_reason.empty() ? "server lifetime over" : server.close_reason);
    return;
  }
  if (server.left.unclean) {
    use<InternalQueries>().start(server, InternalQuery::reset, "DISCARD ALL");
    return;
  }
  const bool reset = std::exchange(server.left.reset_due, false) || settings_.server_reset_query_always;
  if (reset) server.parameters = parameters_.in_doubt(server.parameters);  // changes by a session or the reset query are not tracked
  if (reset && !settings_.server_reset_query.empty()) {
    use<InternalQueries>().start(server, InternalQuery::reset, settings_.server_reset_query);
    return;
  }
  make_idle(server);
}

void Assignment::make_idle(Server& server) {
  Pool& pool = *server.pool;
  if (server.dead) return;
  if (!use<CommitConfirmer>().idle() && use<CommitConfirmer>().takes(server)) [[unlikely]] return;
  move_to(server, ServerState::idle, pool.idle);
  if (pool.catalog.polls && use<CatalogReader>().refreshes(server)) return;
  use<WorkerSharing>().publish(pool);  // before those of other workers are read (share.h)
  if (!pool.logins.empty()) [[unlikely]] use<LoginChecks>().serve_logins(pool);
  if (!use<WorkerSharing>().hand_over(pool) && !pool.waiting.empty()) {
    serve_queue(pool);
    if (!pool.idle.empty() && !pool.waiting.empty()) use<Connector>().open_servers(pool);
  }
  if (pool.to_trade != 0) [[unlikely]] pool.wake();
}

void Assignment::serve_queue(Pool& pool) {
  for (auto next = pool.waiting.begin(); next != pool.waiting.end();) {
    Client& client = *next++;
    if (!assign(pool, client)) {
      // A reader whose member has busy servers lets those behind it use the idle servers of other members.
      if (client.reader && !pool.idle.empty() && may_assign(pool) && ServerPicker::has_server_of(pool, client) && client.queue.is_linked()) {
        next = std::next(pool.waiting.iterator_to(client));
        continue;
      }
      break;
    }
    client.queue.unlink();
    use<WorkerSharing>().publish(pool);
    if (client.server->internal_query == InternalQuery::none) client.resume();
    next = pool.waiting.begin();
  }
  use<WorkerSharing>().publish(pool);
}

}  // namespace pgdba::pool
