// Which client gets which server, and what happens to a server between two clients.
#include <algorithm>
#include <utility>

#include "pool/core.h"
#include "wire/pg_frame.h"

namespace pgdba::pool {

// The client has something to send and no server.
void Core::request_server(Client& client, std::string_view input) {
  Pool& pool = *client.pool;
  client.request_at = now_;
  client.notified = false;
  bool first = (client.session.draw != 0 || pool.has_used_temp_tables) && picker_.prepare(client, input);
  if (is_for_readers(pool)) {
    replica_reads_.route(client);
    first = true;  // no waiting client wants an idle server
  }
  if ((pool.waiting.empty() || first) && lend(pool, client)) return;
  if (pool.failure) forget_outdated_failure(pool);
  if (pool.failure && fails_fast(pool)) return fail_fast(client);
  client.state = ClientState::waiting;
  pool.waiting.push_back(client);
  want_input(client, false);
  publish(pool);
  open_servers(pool);
}

void Core::want_input(Conn& conn, bool wanted) {
  if (conn.input_wanted == wanted) return;
  conn.input_wanted = wanted;
  host_.want_input(conn, wanted);
}

void Core::set_route(Route which, RouteState state) {
  RouteState& known = routes_[static_cast<size_t>(which)];
  const bool newer = state.term > known.term;
  const bool other_role = which == Route::primary && state.standby != known.standby;
  const bool other_candidate = newer || state.candidate != known.candidate;
  if (state.term < known.term) state.open = false;  // news of the past: nobody is lent on it
  state.term = std::max(state.term, known.term);
  known = std::move(state);
  for (size_t i = 0; i < pools_.size(); ++i) {
    Pool& pool = *pools_[i];
    if (pool.database->route != which) continue;
    // A client with target_session_attrs leaves after the greeting, so no server connection would correct it.
    if (other_role) report_hot_standby(pool, known.standby ? "on" : "off");
    if (newer) {
      pool.failure.reset();  // what failed with the old leader says nothing about the new one
      pool.logged_failures.clear();
      pool.gated_since.clear();
      pool.times.tcp_until = 0;
      keep_servers_ahead(pool);
      std::vector<Server*> old;
      for (ServerList* list : {&pool.idle, &pool.lent, &pool.busy, &pool.arriving}) {
        for (Server& server : *list) {
          if (server.term < known.term && settings_.rules.newest_term_only) old.push_back(&server);
        }
      }
      for (Server* server : old) recoveries_.server_lost(*server, LossCause::superseded, "the primary has moved");
      rouse_servers(pool, Rouse::one);
    }
    pool.readers.known = false;
    if (is_for_readers(pool)) replica_reads_.reroute(pool);
    serve_queue(pool);
    if (other_candidate) expect_candidate(pool);
    open_servers(pool);
    resume_sessions(pool);
    trade_servers(pool);
  }
}

// A session keeps its server between two transactions. While the primary moves it begins nothing new there: the switchover
// would wait for it, and cut it off at the end of its patience.
bool Core::session_waits(Client& client, std::string_view in) {
  if (in.empty() || in[0] == wire::frontend::terminate || !held(*client.pool)) return false;
  const Server& server = *client.server;
  if (client.pass != 0 || client.replication || server.transaction.status() != 'I' || server.copying) return false;
  want_input(client, false);
  if (client.queue.is_linked()) return true;
  client.request_at = now_;
  client.notified = false;
  client.pool->sessions.push_back(client);
  return true;
}

// The primary has stayed where it was; a session whose server has gone has ended with it.
void Core::resume_sessions(Pool& pool) {
  while (!pool.sessions.empty() && !held(pool)) {
    Client& client = pool.sessions.front();
    client.queue.unlink();
    resume(client);
  }
}

Core::Load Core::load(Route which, std::vector<const Client*>* in_flight) const {
  Load load;
  // An upgrade stops the replicas as well, so their transactions are drained with those of the primary.
  const bool with_readers = which == Route::primary && route(which).upgrade_until != 0;
  for (const auto& pool : pools_) {
    if (pool->database->route != which && !(with_readers && is_for_readers(*pool))) continue;
    for (const Server& server : pool->lent) {
      // A replication connection is in flight for ever, and a session keeps its server while it does nothing: neither is waited for.
      const bool keeps = server.client != nullptr && (server.client->session_mode || server.client->session.pins != 0);
      const bool rests = keeps && server.requests.empty() && server.transaction.status() == 'I' && !server.copying &&
                         server.chore == Chore::none;
      load.lent += server.replication || rests ? 0 : 1;
      if (in_flight != nullptr && !server.replication && !rests && server.client != nullptr) in_flight->push_back(server.client);
    }
    if (pool->database->route == which) load.waiting += static_cast<int>(pool->waiting.size() + pool->sessions.size());
  }
  return load;
}

// Its node may be dying, and the end of the others not have reached us yet: a client that tries again would fail twice.
void Core::note_loss(Pool& pool) {
  if (pool.database->route == Route::fixed) return;
  ++pool.losses;
  if (pool.share != nullptr) ++pool.share->losses;
}

// Gives the client an idle server. False: there is none, or it needs attention first and the client waits for it.
bool Core::lend(Pool& pool, Client& client) {
  if (!may_lend(pool)) return false;
  while (!pool.idle.empty()) {
    Server* chosen = settings_.server_round_robin ? &pool.idle.back() : &pool.idle.front();
    if ((client.session.draw | client.session.unlisted) != 0 || client.reader || now_ < chosen->left.reserved_until || chosen->left.temp_buffers) {
      chosen = picker_.pick(pool, client);
      if (chosen == nullptr) return false;
    }
    Server& server = *chosen;
    if (server.close_when_free) {
      close_server(server, server.close_reason);
      continue;
    }
    if (const uint32_t losses = losses_of(pool); server.check.losses != losses && settings_.server_check_query) [[unlikely]] {
      server.check.losses = losses;
      start_chore(server, Chore::check, *settings_.server_check_query);
      continue;
    }
    if (settings_.server_check_query && now_ - server.since > settings_.server_check_delay.count()) {
      start_chore(server, Chore::check, *settings_.server_check_query);
      // It comes back to the queue when it has answered. The others have been idle for longer, or else are at hand.
      if (!settings_.server_round_robin) return false;
      continue;
    }
    if (server.term < route(pool.database->route).term && settings_.rules.newest_term_only) {
      close_server(server, "the primary has moved");
      continue;
    }
    link(server, client);
    return true;
  }
  return false;
}

void Core::link(Server& server, Client& client) {
  Pool& pool = *server.pool;
  client.state = ClientState::active;
  client.server = &server;
  server.client = &client;
  server.check.used = true;
  server.guard.mode = RecoveryMode::off;
  server.left.texts.recorded = pool.catalog.has_calls;
  if (server.left.reserved_until != 0 || server.left.firmly_reserved) picker_.assigned(server, client);
  const bool foreign_plans = server.left.function_plans != 0 && server.left.last_client != client.id;
  if (foreign_plans) [[unlikely]] session_settings_.check_function_plans(server, client);
  server.left.stranger = server.left.stranger || server.left.last_client != client.id || client.last_server != server.id;
  // A view or an operator can draw from a sequence, which no text shows.
  if (client.session.tracking == Tracking::server && server.left.last_client != 0) server.left.drawn = true;
  server.left.last_client = client.id;
  client.last_server = server.id;
  server.naming.own_unnamed = server.left.undone = false;
  move(server, ServerState::active, pool.lent);
  ++pool.stats.assignments;
  pool.stats.wait_us += static_cast<uint64_t>(now_ - client.request_at);
  if (client.session.greeting.version != pool.welcome.version) [[unlikely]] refresh_welcome(client);
  if (client.session.role.contradicts(server.role)) [[unlikely]]
    return close_client(client, {.sqlstate = "28000", .text = "the role of this session has been dropped: connect again"});
  if (client.recovery && recoveries_.inquires(server)) [[unlikely]] return;
  if (!server.catalog) [[unlikely]] catalog_reader_.catalog_of(server);
  if (!client.session.has_baseline && catalog_reader_.reads_baseline(server)) return;
  if (client.reader && replica_reads_.checks_position(server)) return;
  if (client.session.greeting.unchecked && server.start) [[unlikely]] return login_checks_.check_before_first_statement(server);
  if (server.parameters != client.session.parameters && settings_.rules.own_parameters && session_settings_.fit_settings(server, client)) return;
  client.session.greeting.unproved = false;
  pace(client, server);
  pace(server, client);
}

// A client that waited has its server now: what it said meanwhile goes there.
void Core::resume(Client& client) {
  if (client.dead || client.server == nullptr || client.server->chore != Chore::none) return;
  pace(client, *client.server);
  std::string held;
  held.swap(client.held);
  const size_t done = forward_requests(client, held);
  if (!client.dead && done < held.size()) client.held.assign(held, done);
}

// Its server is ready, and must not be lent any more: the view has become too old meanwhile, or a switchover drains. Nothing
// that the client said has left, so it waits as before, and first of all.
void Core::wait_again(Client& client) {
  Server& server = *client.server;
  Pool& pool = *server.pool;
  unlink(server);
  client.state = ClientState::waiting;
  want_input(client, false);
  pool.waiting.push_front(client);
  publish(pool);
  release(server);
}

void Core::unlink(Server& server) {
  Client* client = server.client;
  if (client == nullptr) return;
  if (server.left.draw != 0 && client->session.tracking != Tracking::off) picker_.reserve(server, *client);
  if (server.left.exports_snapshot) [[unlikely]] replica_reads_.snapshot_ended(server);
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
  if (server.left.traces.kinds != 0) [[unlikely]] {
    server.left.traces = {};
    server.left.runs_plans = false;
  }
  if (!server.ours.portal_resets.empty()) [[unlikely]] server.ours.portal_resets.clear();
  want_input(*client, true);
  want_input(server, true);
}

// A server that owes nothing comes back from its client.
void Core::release(Server& server) {
  unlink(server);
  if (server.being_canceled) {  // the cancel on its way to it would hit the next client, or our reset
    move(server, ServerState::busy, server.pool->busy);
    return;
  }
  let_go(server);
}

void Core::let_go(Server& server) {
  server.left.draw = 0;
  server.check.has_served = true;
  if (server.left.exports_snapshot) [[unlikely]] replica_reads_.snapshot_ended(server);
  if (server.outdated) return close_server(server, server.close_reason.empty() ? "the defaults of its role or database have changed" : server.close_reason);
  if (server.close_when_free || server.pool->database->server_lifetime.value_or(settings_.server_lifetime).count() == 0) {
    close_server(server, server.close_reason.empty() ? "server lifetime over" : server.close_reason);
    return;
  }
  if (server.left.unclean) {
    start_chore(server, Chore::reset, "DISCARD ALL");
    return;
  }
  const bool reset = std::exchange(server.left.reset_due, false) || settings_.server_reset_query_always;
  if (reset) server.parameters = parameters_.in_doubt(server.parameters);  // nobody reads what a session or the reset query does
  if (reset && !settings_.server_reset_query.empty()) {
    start_chore(server, Chore::reset, settings_.server_reset_query);
    return;
  }
  now_free(server);
}

void Core::now_free(Server& server) {
  Pool& pool = *server.pool;
  move(server, ServerState::idle, pool.idle);
  if (pool.catalog.polls && catalog_reader_.refreshes(server)) return;
  publish(pool);  // before the others' sides are looked at, see share.h
  if (!pool.newcomers.empty()) [[unlikely]] login_checks_.serve_newcomers(pool);
  if (!hand_over(pool) && !pool.waiting.empty()) {
    serve_queue(pool);
    if (!pool.idle.empty() && !pool.waiting.empty() && !pool.serving) open_servers(pool);
  }
  if (pool.to_trade != 0) [[unlikely]] trade_servers(pool);
}

void Core::serve_queue(Pool& pool) {
  // A client that leaves at once gives its server back in here: the loop around goes on with it.
  if (pool.serving) return;
  pool.serving = true;
  for (auto next = pool.waiting.begin(); next != pool.waiting.end();) {
    Client& client = *next++;
    if (!lend(pool, client)) {
      // A reader whose member has busy servers lets those behind it use the idle servers of other members.
      if (client.reader && !pool.idle.empty() && may_lend(pool) && ServerPicker::has_server_of(pool, client) && client.queue.is_linked()) {
        next = std::next(pool.waiting.iterator_to(client));
        continue;
      }
      break;
    }
    client.queue.unlink();
    publish(pool);
    resume(client);
    next = pool.waiting.begin();
  }
  pool.serving = false;
  publish(pool);
}

// In front of `list`: the server used last is the one used next.
void Core::move(Server& server, ServerState state, ServerList& list) {
  server.list.unlink();
  server.state = state;
  server.since = now_;
  list.push_front(server);
}

int Core::pool_size(const Pool& pool) const {
  const int size = configured_size(pool), pinned = pinned_servers(pool);
  return size == 0 || pinned == 0 ? size : size + std::min(pinned, tracker_.most_pinned(pool));
}

int Core::configured_size(const Pool& pool) const {
  if (pool.user_settings != nullptr && pool.user_settings->pool_size) return *pool.user_settings->pool_size;
  if (pool.database->pool_size) return *pool.database->pool_size;
  return settings_.default_pool_size;
}

int Core::reserve_size(const Pool& pool) const {
  if (pool.user_settings != nullptr && pool.user_settings->reserve_pool_size) return *pool.user_settings->reserve_pool_size;
  if (pool.database->reserve_pool_size) return *pool.database->reserve_pool_size;
  return settings_.reserve_pool_size;
}

// After a failure it takes a while to the next attempt. In a cluster a failure is a matter of moments: somebody is about to be
// found who takes over.
bool Core::too_early(const Pool& pool) const {
  if (!pool.failure) return false;
  const bool soon = pool.database->route != Route::fixed || pool.failure->transient;
  Micros retry = soon ? settings_.cluster_login_retry : settings_.server_login_retry;
  if (pool.failure->sqlstate == "53300") retry = std::min<Micros>(retry, 1s);  // another pool's server may be idle by then
  return now_ - pool.failure->at < retry.count();
}

// As many connections at once as there are clients without one, up to a cap, within all limits. The first one goes alone: a wrong
// password is tried once and not by everybody who waits, and a member that is being promoted has other work than logins.
void Core::open_servers(Pool& pool, bool may_ask) {
  launch_for_queue(pool, may_ask);
  if (pool.idle.empty() || pool.waiting.empty() || pool.serving || !may_lend(pool)) return;
  if (pool.connecting == 0 && !pool.asked && pool.busy.empty()) picker_.use_idle(pool);
}

void Core::launch_for_queue(Pool& pool, bool may_ask) {
  if (!pool.replicas.empty()) open_replication(pool);
  if (!may_lend(pool) || (pool.waiting.empty() && pool.newcomers.empty())) return;
  if (may_ask && ask_others(pool)) return;
  if (too_early(pool)) return;
  // A queue before a full pool is the everyday case under load: known without the ledger's lock, and without a look at everybody
  // who waits.
  const int size = pool_size(pool);
  if (size > 0 && (pool.share == nullptr ? pool.servers : pool.share->servers.load()) >= size) return open_reserve(pool, size);
  if (std::ranges::any_of(pool.busy, [](const Server& server) { return server.arrival.early; })) return;  // the gate would reject others
  const bool first = pool.servers == pool.connecting;
  int at_once = pool.failure || first ? 1 : settings_.connects_at_once;
  // A server that is busy comes back in a moment, unless it is at the candidate of a switchover.
  int wanted = -static_cast<int>(std::ranges::count_if(pool.busy, [](const Server& server) { return !server.arrival.ahead; }));
  for (auto client = pool.waiting.begin(); client != pool.waiting.end() && wanted < at_once; ++client) ++wanted;
  if (!pool.newcomers.empty() && pool.idle.empty()) ++wanted;  // one server checks all logins
  for (const Server& server : pool.arriving) {
    if (server.replication || server.arrival.ahead) ++wanted, ++at_once;  // is for none of them
  }
  while (pool.connecting < std::min(wanted, at_once)) {
    const Ledger::Verdict verdict = launch(pool, size, Evict::others);
    if (verdict == Ledger::Verdict::taken) continue;
    if (verdict == Ledger::Verdict::pool_full) open_reserve(pool, size);
    return;
  }
}

// The pool is full: those who have waited for long enough get servers of the reserve, one each.
void Core::open_reserve(Pool& pool, int size) {
  const int reserve = reserve_size(pool);
  const int64_t patience = settings_.reserve_pool_timeout.count();
  if (reserve <= 0 || patience <= 0) return;
  int entitled = 0;
  for (const Client& client : pool.waiting) {
    if (now_ - client.request_at < patience || ++entitled == settings_.connects_at_once) break;
  }
  while (pool.connecting < entitled && launch(pool, size + reserve, Evict::others) == Ledger::Verdict::taken) {
    host_.log(LogLevel::warning, &pool.waiting.front(), "taking connection from reserve_pool");
  }
}

// `limit`: how many servers the pool may have, over all workers; 0: any number. `dedicated`: the one client that it is for.
Ledger::Verdict Core::launch(Pool& pool, int limit, Evict evict, Client* dedicated) {
  Ledger::Verdict verdict = ledger_.take_server(pool, limit);
  if (verdict == Ledger::Verdict::others_full && evict != Evict::no && evict_for(pool)) verdict = ledger_.take_server(pool, limit);
  if (verdict != Ledger::Verdict::taken && evict == Evict::ours_too && !pool.idle.empty()) {
    close_server(pool.idle.back(), "evicted for pool_size");
    verdict = ledger_.take_server(pool, limit);
  }
  if (verdict != Ledger::Verdict::taken) return verdict;
  Server& server = add_server(pool);
  if (dedicated != nullptr) {
    server.replication = true;
    server.client = dedicated;
    dedicated->server = &server;
  } else if (is_for_readers(pool)) {
    server.member = ReplicaReads::member_for_new_server(pool);
  }
  host_.connect(server);
  return verdict;
}

// One that the ledger has counted.
Server& Core::add_server(Pool& pool) {
  auto* server = new Server;  // tidy() deletes it
  server->id = ledger_.new_id();
  server->pool = &pool;
  server->connected_at = server->arrival.since = now_;
  server->check.losses = losses_of(pool);
  server->parameters = parameters_.empty();
  ++pool.servers;
  ++pool.connecting;
  move(*server, ServerState::connecting, pool.arriving);
  return *server;
}

// Closes the server that has been idle longest in another pool of the same database or user.
bool Core::evict_for(const Pool& pool) {
  Server* oldest = nullptr;
  for (const auto& other : pools_) {
    if (other.get() == &pool || other->idle.empty()) continue;
    if (other->database != pool.database && other->user != pool.user) continue;
    Server& candidate = other->idle.back();
    if (oldest == nullptr || candidate.since < oldest->since) oldest = &candidate;
  }
  if (oldest == nullptr) return false;
  close_server(*oldest, oldest->pool->database == pool.database ? "evicted for max_db_connections" : "evicted for max_user_connections");
  return true;
}

}  // namespace pgdba::pool
