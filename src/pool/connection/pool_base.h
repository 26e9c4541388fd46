// What a server connection knows of its pool: where it leads, and what the pooler may do there.
#pragma once

#include "pool/connection/context.h"
#include "pool/connection/share.h"

namespace pgdba::pool {

// What the pooler's own queries can use. It decreases when PostgreSQL denies one of them.
enum class CatalogAccess : uint8_t { tables, functions, none };

// How the servers of a pool are reset.
enum class ResetMethod : uint8_t {
  query,        // until one has succeeded
  pipeline,     // where the settings allow it
  discard_all,  // the role lacks a privilege for the others
};

// Which privileges the pooler's own queries have in a pool. A denial is remembered for some seconds.
struct PoolAccess {
  bool setting_functions = true;  // set_config(), current_setting() and pg_show_all_settings()
  bool transaction_ids = true;    // pg_current_xact_id() and pg_current_xact_id_if_assigned()
  bool doubts_server = false;     // server_kind.h: a new connection begins with SELECT 1
  ResetMethod reset = ResetMethod::query;
  size_t other_server = 0;  // a hash of its version if it is not PostgreSQL; with several workers, see PoolShare

  [[nodiscard]] CatalogAccess catalogs(TimePoint now) const {
    return now < reduced_until ? reduced_to : CatalogAccess::tables;
  }
  // False: nothing is left to do without.
  bool reduce(TimePoint now) {
    if (catalogs(now) == CatalogAccess::none) return false;
    reduced_to = catalogs(now) == CatalogAccess::tables ? CatalogAccess::functions : CatalogAccess::none;
    reduced_until = now + kRemembered;
    return true;
  }

  static constexpr TimePoint kRemembered = 10'000'000;
  CatalogAccess reduced_to = CatalogAccess::tables;
  TimePoint reduced_until = 0;
  TimePoint plain_session_query_until = 0;
};

struct Stats {
  uint64_t assignments = 0, transactions = 0, queries = 0, received = 0, sent = 0;
  uint64_t transaction_us = 0, query_us = 0, wait_us = 0;
  uint64_t client_parses = 0, server_parses = 0, binds = 0, logins = 0;
};

struct PoolBase : AgendaItem {
  // Its queues are served at the end of the event, and servers are opened for them.
  void wake() { context->agenda.wake(*this); }

  Context* context = nullptr;
  Database* database = nullptr;
  std::string user;  // on the server
  PoolMode mode = PoolMode::session;
  bool paused = false;
  PoolShare* share = nullptr;  // null: there is only one worker
  PoolAccess access;
  std::string idle_timeout;  // the default of idle_in_transaction_session_timeout at the last login; empty: not known
  Stats stats;
};

inline bool is_for_readers(const PoolBase& pool) {
  return pool.database->route == Route::replica || pool.database->route == Route::any;
}
inline bool is_postgresql(const PoolBase& pool) {
  return (pool.share != nullptr ? pool.share->other_server.load() : pool.access.other_server) == 0;
}
// The route is closed, or its state has expired.
inline bool is_held(const RouteState& state, const Context& context) {
  return !state.open ||
         (state.fresh_until != 0 && context.now >= state.fresh_until && context.settings.rules.fresh_view_only);
}
inline bool held(const PoolBase& pool) {
  return is_held(pool.context->route(pool.database->route), *pool.context);
}
// It serves routed reads on one replica.
inline bool is_member_pool(const PoolBase& pool) {
  return !pool.database->member.empty();
}
inline bool may_assign(const PoolBase& pool) {
  return !pool.paused && !pool.context->paused && !held(pool);
}
inline bool expects_primary(const PoolBase& pool) {
  return pool.database->route == Route::primary && !pool.context->route(Route::primary).standby;
}
inline Tracking tracking_of(const PoolBase& pool) {
  return is_postgresql(pool) ? pool.database->session_tracking.value_or(pool.context->settings.session_tracking)
                             : Tracking::off;
}
inline bool checks_logins(const PoolBase& pool) {
  return pool.context->settings.check_logins && tracking_of(pool) != Tracking::off;
}

}  // namespace pgdba::pool
