#include "pool/servers/assignment.h"

#include <algorithm>
#include <utility>

#include "pool/pools/login_failures.h"
#include "pool/pools/routed_reads.h"
#include "pool/servers/connection_slots.h"

namespace pgdba::pool {

void Assignment::request_server(Client& client, std::string_view input) {
  Pool& pool = *client.pool;
  client.request_at = now();
  client.notified = false;
  bool first = false;
  if ((!pool.waiting.empty() && !pool.idle.empty()) || pool.session.has_used_temp_tables) {
    const ServerPicker::Turn turn = use<ServerPicker>().prepare(client, input);
    if (turn == ServerPicker::Turn::after_queue) serve_queue(pool);
    first = turn == ServerPicker::Turn::after_queue ? ServerPicker::last_server(client) != nullptr : turn == ServerPicker::Turn::first;
  }
  if (is_for_readers(pool) && !client.visits_replica) {
    if (!use<ReplicaReads>().route(client)) return;
    first = true;  // no waiting client wants an idle server
  }
  if ((pool.waiting.empty() || first) && assign(pool, client) != Assigned::no) return;
  if (pool.failure) forget_outdated_failure(pool, directory_);
  if (pool.failure && fails_fast(pool)) return fail_fast(client);
  client.state = ClientState::waiting;
  client.want_input(false);
  if (goes_first(client)) [[unlikely]] {
    pool.waiting.insert(std::ranges::find_if_not(pool.waiting, goes_first), client);
    ConnectionSlots::reconsider(pool);
    return pool.wake();
  }
  pool.waiting.push_back(client);
  publish(pool);
  open_servers(pool);
}

void Assignment::serve(Pool& pool) {
  serve_queue(pool);
  open_servers(pool);
  use<LoginChecks>().serve_logins(pool);
  use<Preconnector>().replace_idle_servers(pool);
}

void Assignment::open_servers(Pool& pool, bool may_ask) {
  use<Connector>().open_servers(pool, may_ask);
  if (pool.idle.empty() || pool.waiting.empty() || !may_assign(pool) || pool.connecting != 0 || pool.asked || !pool.busy.empty()) return;
  // Clients wait although servers are idle, and no new one is on its way.
  pool.times.full_until = std::max(pool.times.full_until, now() + 1);
  serve_queue(pool);
  if (Server* unsuitable = use<ServerPicker>().replaceable(pool)) unsuitable->close("a waiting client needs another server");
}

void Assignment::adopt(Transfer transfer, Pool& pool) {
  make_idle(use<WorkerSharing>().adopt(std::move(transfer), pool));
  if (!pool.waiting.empty()) pool.wake();
}

void Assignment::refused(Pool& pool) {
  pool.asked = false;
  open_servers(pool, false);
  use<LoginChecks>().serve_logins(pool);
}

void Assignment::end_wait(Client& client) {
  ReadCounters& counters = home_of(client).reads.counters;
  ++counters.waits;
  counters.wait_us += static_cast<uint64_t>(now() - client.request_at);
  client.unlink();
  if (client.server == nullptr) {
    client.state = ClientState::idle;
    request_server(client, client.held);
  }
  if (client.server != nullptr && client.server->internal_query == InternalQuery::none) client.resume();
}

// Assigned::no: there is no idle server, or the client waits while one is checked.
Assignment::Assigned Assignment::assign(Pool& pool, Client& client) {
  if (!may_assign(pool)) return Assigned::no;
  while (!pool.idle.empty()) {
    Server* chosen = use<ServerPicker>().pick(pool, client);
    if (chosen == nullptr) return Assigned::no;
    Server& server = *chosen;
    if (server.close_when_free) {
      server.close(server.close_reason);
      continue;
    }
    if (const uint32_t losses = losses_of(pool); server.losses != losses && settings_.server_check_query) [[unlikely]] {
      server.losses = losses;
      server.start_query(InternalQuery::check, *settings_.server_check_query);
      continue;
    }
    if (settings_.server_check_query && now() - server.since > settings_.server_check_delay.count()) {
      server.start_query(InternalQuery::check, *settings_.server_check_query);
      // It serves the queue when it has answered. Without round robin, the others have been idle even longer.
      if (!settings_.server_round_robin) return Assigned::no;
      continue;
    }
    if (server.term < route(pool.database->route).term && settings_.rules.newest_term_only) {
      server.close("the primary has moved");
      continue;
    }
    if (client.visits_replica && !has_defaults_of(server, home_of(client))) [[unlikely]] {
      reject_for_visitor(server, client);
      return Assigned::left_queue;
    }
    const bool measures = client.reader && client.reader->step != Reader::Step::none;
    if (client.read.bounded && !measures && !use<ReadPositions>().admits(server, client)) {
      client.read.behind_since = 0;
      client.read.candidate = server.member;
      use<ReadPositions>().wait(client);
      context_.wake_by(now());
      return Assigned::left_queue;
    }
    link(server, client);
    return Assigned::yes;
  }
  return Assigned::no;
}

void Assignment::link(Server& server, Client& client) {
  Pool& pool = *server.pool;
  client.state = ClientState::active;
  server.attach(client);
  ServerSession& session = server.session;
  session.calls.assigned();
  const uint64_t last_client = server.reservation.last_client();
  // No call has followed that statement in time, so it must not hold up clients again.
  if (const uint32_t draw = server.reservation.assigned(client.id, now())) std::erase(pool.session.followed_draws, draw);
  const bool moved = last_client != client.id || client.last_server != server.id;
  session.reset.assigned(moved && last_client != 0);
  if (moved) session.sequences.client_changed();
  client.last_server = server.id;
  server.own_unnamed = false;
  session.set_needs_restore(false);
  server.move_to(ServerState::active);
  ++pool.stats.assignments;
  pool.stats.wait_us += static_cast<uint64_t>(now() - client.request_at);
  if (client.greeting.version != pool.welcome.version && !client.visits_replica) [[unlikely]] use<Admission>().report_changes(client);
  if (client.role.contradicts(server.role)) [[unlikely]]
    return client.close({.sqlstate = "28000", .text = "the role of this session has been dropped: connect again"});
  if (client.recovery && client.recovery->progress.phase == Recovery::Phase::inquiry) [[unlikely]]
    return server.start_query(InternalQuery::inquiry, client.recovery->inquiry(server.starts));
  server.catalog.current();
  if (server.guard.needs_baseline() && server.catalog.reads_baseline()) return;
  if (client.reader && use<ReplicaReads>().checks_position(server)) return;
  if (client.reader || client.visits_replica) count_read(home_of(client), server.member);
  if (session.reset.needs_query()) [[unlikely]] {
    if (session.reset.changes_constants()) server.statements.invalidate();
    return session.reset.send_query();
  }
  finish_link(server, client);
}

// The client keeps this server. From the queue it could get another one, which would need a reset again.
void Assignment::reset_answered(Server& server) {
  Client& client = *server.client;
  server.session.reset.query_answered();
  if (!may_assign(*server.pool) || server.close_when_free) return requeue(client);
  finish_link(server, client);
  if (server.internal_query == InternalQuery::none) client.resume();
}

void Assignment::finish_link(Server& server, Client& client) {
  ServerSession& session = server.session;
  if (client.greeting.unchecked && server.start) [[unlikely]] return use<LoginChecks>().check_before_first_statement(server);
  if (server.parameters != client.parameters && settings_.rules.own_parameters && session.settings.apply(session.reset.due())) return;
  client.greeting.unproved = false;
  client.pace(server);
  server.pace(client);
}

void Assignment::requeue(Client& client) {
  Server& server = *client.server;
  Pool& pool = *server.pool;
  take_from_client(server);
  if (is_member_pool(pool) && !client.closing()) visit(client, pool);
  client.state = ClientState::waiting;
  client.want_input(false);
  if (!client.closing()) pool.waiting.push_front(client);
  publish(pool);
  release(server);
  pool.wake();
}

void Assignment::take_from_client(Server& server) {
  Client* client = server.client;
  if (client == nullptr) return;
  use<ServerPicker>().released(server, *client);
  server.session.reset.released();
  if (server.exports_snapshot) [[unlikely]] use<ReplicaReads>().snapshot_ended(server);
  server.parting.cut_off = client->pass != 0;
  client->state = ClientState::idle;
  if (client->session_mode) server.ended_session = true;
  server.detach();
  server.cancel_again = false;
  server.end_hold();
  server.clear_stall();
  server.statements.released();
  server.guard.released();
  server.session.settings.forget_preface();
  if (server.session.has()) [[unlikely]] server.session.take_traces();
  if (server.session.resets.has_portals()) [[unlikely]] server.session.resets.forget_portals();
  client->want_input(true);
  server.want_input(true);
  if (client->visits_replica) [[unlikely]] {
    return_home(*client);
    if (!client->held.empty()) client->resume();
  }
}

void Assignment::release(Server& server) {
  take_from_client(server);
  if (server.being_canceled) {  // the cancel request could hit the next client, or the reset query
    server.move_to(ServerState::busy);
    return;
  }
  recycle(server);
}

void Assignment::recycle(Server& server) {
  if (server.closing()) return;
  server.session.sequences.forget_draw();
  server.has_served = true;
  if (server.exports_snapshot) [[unlikely]] use<ReplicaReads>().snapshot_ended(server);
  if (server.outdated) return server.close(server.close_reason.empty() ? "the defaults of its role or database have changed" : server.close_reason);
  if (server.close_when_free || server.pool->database->server_lifetime.value_or(settings_.server_lifetime).count() == 0) {
    server.close(server.close_reason.empty() ? "server lifetime over" : server.close_reason);
    return;
  }
  if (server.session.tracker.needs_discard()) {
    server.start_query(InternalQuery::reset, "DISCARD ALL");
    return;
  }
  const bool reset = std::exchange(server.ended_session, false) || settings_.server_reset_query_always;
  if (reset) server.parameters = parameters_.in_doubt(server.parameters);  // changes by a session or the reset query are not tracked
  if (reset && !settings_.server_reset_query.empty()) {
    server.start_query(InternalQuery::reset, settings_.server_reset_query);
    return;
  }
  make_idle(server);
}

void Assignment::make_idle(Server& server) {
  Pool& pool = *server.pool;
  if (server.closing()) return;
  if (!use<CommitConfirmer>().idle() && use<CommitConfirmer>().takes(server)) [[unlikely]] return;
  server.move_to(ServerState::idle);
  if (pool.catalog.polls && polls_catalog(server)) return;
  publish(pool);  // before those of other workers are read (share.h)
  if (!pool.logins.empty()) [[unlikely]] use<LoginChecks>().serve_logins(pool);
  if (!use<WorkerSharing>().hand_over(pool) && !pool.waiting.empty()) {
    serve_queue(pool);
    if (!pool.idle.empty() && !pool.waiting.empty()) open_servers(pool);
  }
  if (pool.to_trade != 0) [[unlikely]] pool.wake();
}

void Assignment::serve_queue(Pool& pool) {
  for (auto next = pool.waiting.begin(); next != pool.waiting.end();) {
    Client& client = *next++;
    const Assigned assigned = assign(pool, client);
    if (assigned == Assigned::left_queue) continue;
    if (assigned == Assigned::no) {
      // A reader whose member has busy servers lets those behind it use the idle servers of other members.
      if (client.reader && !pool.idle.empty() && may_assign(pool) && ServerPicker::has_server_of(pool, client) && client.is_linked()) {
        next = std::next(pool.waiting.iterator_to(client));
        continue;
      }
      break;
    }
    client.unlink();
    publish(pool);
    if (client.server->internal_query == InternalQuery::none) client.resume();
    next = pool.waiting.begin();
  }
  publish(pool);
}

void Assignment::query_ended(Server& server) {
  if (server.close_when_free) return server.close(server.close_reason);
  make_idle(server);
}

// A poll does not postpone server_idle_timeout, nor change the order in which servers are used.
void Assignment::poll_ended(Server& server) {
  Pool& pool = *server.pool;
  const TimePoint idle_since = server.idle_since;
  const uint64_t assignments = pool.stats.assignments;
  query_ended(server);
  if (assignments != pool.stats.assignments || std::ranges::none_of(pool.idle, [&](const Server& each) { return &each == &server; })) return;
  server.unlink();
  server.since = idle_since;
  pool.idle.insert(std::ranges::find_if(pool.idle, [&](const Server& each) { return each.since <= idle_since; }), server);
}

// The last client of this server may return at once, so Maintenance has some time to find another one.
bool Assignment::polls_catalog(Server& server) {
  const TimePoint due = server.catalog.due_time();
  if (now() < due || server.reservation.is_firm(now())) return false;
  if (server.pool->waiting.empty() && (now() < due + CatalogReader::kPollInterval / 2 || server.reservation.is_reserved(now()))) return false;
  server.catalog.refresh();
  server.query_started();
  return true;
}

}  // namespace pgdba::pool
