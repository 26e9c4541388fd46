#include "pool/servers/server_verifier.h"

#include <fmt/format.h>

#include <utility>

#include "base/postgres_versions.h"
#include "base/text.h"
#include "pool/servers/cluster_state.h"
#include "wire/logical_stream_lock.h"

namespace pgdba::pool {

namespace {

bool asks_for_promotion(const Server& server) {
  return server.arrival.early && server.internal_query != InternalQuery::none;
}

}  // namespace

void ServerVerifier::logged_in(Server& server) {
  --server.pool->connecting;
  server.state = ServerState::busy;
  server.logged_in_at = now();
  server.transaction.ready('I');
  use<ConnectionSlots>().arrived(server);
  if (server.arrival.tcp_port != 0) return use<UnixSocketSwitch>().ask_for_tcp_session(server);
  if (!use<ServerKind>().identifies(server)) verify(server);
}

void ServerVerifier::verify(Server& server) {
  const bool takes_sql = !(server.replication && server.client->physical) && is_postgresql(*server.pool);
  std::string query = takes_sql ? directory_.verify_query(*server.pool) : std::string();
  // Only the last row is verified.
  if (takes_sql && server.replication) {
    query = fmt::format("SELECT pg_catalog.pg_try_advisory_lock_shared({},{});{}", wire::kLogicalStreamLockClass,
                        wire::kLogicalStreamLockObject, query);
  }
  server.login->checked = !server.replication && !query.empty();
  if (!query.empty()) return server.start_query(InternalQuery::verify, query);
  if (expects_primary(*server.pool) && is_of_leader(server) && settings_.rules.verify_first) {
    for (const auto& [name, value] : server.login->welcome) {
      if (name != "in_hot_standby" || value != "on") continue;
      host_.suspect_leader();
      return use<ConnectFailures>().login_failed(
          server, {.text = std::string(kNotYetPrimary), .sqlstate = "08006", .at = now()});
    }
  }
  accepted(server);
}

void ServerVerifier::verify_answered(Server& server) {
  if (server.arrival.tcp_port != 0) {
    if (use<UnixSocketSwitch>().finds_tcp_session(server)) accepted(server);
    return;
  }
  server.login->checked = false;
  if (!is_for_readers(*server.pool)) server.starts = starts_of(server.arrival.row);
  std::string why = directory_.verify_result(server, std::exchange(server.arrival.row, {}));
  if (server.arrival.preconnected)
    return server.pool->wake();  // the query only prepared it to answer quickly next time
  const bool waited = server.arrival.early;
  server.arrival.early = (why == kNotYetPrimary || why == kNotYetOpen) && !server.replication && !server.observer &&
                         !over(server.arrival.since, now(), kPromotionTakes);
  if (why.empty()) return accepted(server);
  if (!server.arrival.early)
    return use<ConnectFailures>().login_failed(server, {.text = std::move(why), .sqlstate = "08006", .at = now()});
  if (!waited) host_.suspect_leader();
  wait_for_promotion(server);
}

void ServerVerifier::accepted(Server& server) {
  Pool& pool = *server.pool;
  if (server.observer) {
    use<ConnectFailures>().flush_log(server);
    return use<Observers>().logged_in(server);
  }
  pool.failure.reset();
  pool.gated_since.erase(server.address);
  poll_promotion(pool, Poll::all);
  if (server.replication) {
    use<ConnectFailures>().flush_log(server);
    return use<Admission>().start_replication(server);
  }
  if (use<UnixSocketSwitch>().try_switch(server)) return;
  pool.times.crowded_at = 0;
  server.reported = server.login->welcome;
  server.session.reset.logged_in();
  for (const auto& [name, value] : server.reported) {
    if (name == "server_encoding") server.traits.utf8 = value == "UTF8";
    if (name != "server_version") continue;
    const int64_t major = parse_int(value.substr(0, 2)).value_or(0);
    server.traits.has_transaction_timeout = pg_has(major, PgFeature::transaction_timeout);
    server.traits.has_sql_function_bodies = pg_has(major, PgFeature::sql_function_bodies);
  }
  server.login->checked = checks_logins(pool);
  if (server.login->checked) return use<LoginChecks>().probe(server);
  probe_done(server);
}

void ServerVerifier::probe_done(Server& server) {
  Pool& pool = *server.pool;
  server.login->checked = pool.access.doubts_server = false;
  if (!use<ConnectionSlots>().measured(server)) return;
  if (!pool.database->connect_query.empty()) {
    server.start_query(InternalQuery::connect_query, pool.database->connect_query);
    return;
  }
  add_to_pool(server);
}

void ServerVerifier::connect_query_done(Server& server) {
  if (tracking_of(*server.pool) == Tracking::off) return add_to_pool(server);
  server.session.add(traces_of(server.pool->database->connect_query));  // has names that PostgreSQL does not list
  server.session.tracker.check(trace::settings, false);
  server.query_started();
}

void ServerVerifier::add_to_pool(Server& server) {
  Pool& pool = *server.pool;
  use<ConnectFailures>().flush_log(server);
  use<Admission>().record_parameters(server);
  server.login.reset();
  if (server.start) {
    server.start->parameters = *server.parameters;
    pool.reads.defaults = server.start->reads;
    pool.reads.fingerprint = server.start->fingerprint;
    pool.reads.outdated = false;
    pool.reads.utf8 = server.traits.utf8;
  }
  use<Assignment>().make_idle(server);
  pool.wake();  // for the remaining clients
}

void ServerVerifier::wait_for_promotion(Server& server) {
  if (std::ranges::any_of(server.pool->busy, asks_for_promotion)) return;
  server.start_query(InternalQuery::verify, directory_.verify_query(*server.pool) + std::string(kAfterAPause));
}

void ServerVerifier::poll_promotion(Pool& pool, Poll which) {
  if (which == Poll::one && std::ranges::any_of(pool.busy, asks_for_promotion)) return;
  std::vector<Server*> resting;
  for (Server& server : pool.busy) {
    if (server.arrival.early && server.internal_query == InternalQuery::none && (which == Poll::all || resting.empty()))
      resting.push_back(&server);
  }
  for (Server* server : resting) {
    if (!server->arrival.early) continue;
    if (settings_.rules.verify_after_promotion)
      server->start_query(InternalQuery::verify, directory_.verify_query(pool));
    else
      server->arrival.early = false, accepted(*server);
  }
}

}  // namespace pgdba::pool
