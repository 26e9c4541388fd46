// The base of the components that Core consists of.
//
// Invariant: a component reaches only its own members, the clients, servers and pools that it is given, the
// Environment, static functions, and the public functions of the components in its declaration. It cannot reach Core.
#pragma once

#include "pool/directory.h"
#include "pool/ledger.h"
#include "pool/worker_state.h"

namespace pgdba::pool {

class Admission;
class Assignment;
class Batch;
class CancelRequests;
class CanceledCommits;
class CatalogReader;
class ClientAuthenticator;
class Closer;
class CommitConfirmer;
class CommitGuard;
class ConnectFailures;
class ConnectionSlots;
class Connector;
class Dispatcher;
class FunctionCalls;
class InternalQueries;
class InternalRequests;
class LoginChecks;
class Orphans;
class Preconnector;
class PrimaryRefusal;
class QueryBlock;
class RecoveryDriver;
class Registry;
class RelayOutput;
class Replication;
class RequestRelay;
class ResponseRelay;
class Routing;
class SequenceValues;
class ServerAuthenticator;
class ServerKind;
class ServerPicker;
class ServerVerifier;
class SessionReset;
class SessionSettings;
class SessionTracker;
class StartupResets;
class StatementRelay;
class UnixSocketSwitch;
class WorkerSharing;

// The worker's surroundings, and helpers that call no component.
class Environment {
 public:
  Environment(Host& host, Directory& directory, Ledger& ledger, const Settings& settings, ParameterSpace& parameters,
              const WorkerState& state, size_t worker)
      : host_(host),
        directory_(directory),
        ledger_(ledger),
        settings_(settings),
        parameters_(parameters),
        state_(state),
        worker_(worker) {}

  [[nodiscard]] const Settings& settings() const { return settings_; }
  [[nodiscard]] TimePoint now() const { return state_.now; }
  [[nodiscard]] const RouteState& route(Route which) const { return state_.routes[static_cast<size_t>(which)]; }

 protected:
  // The route is closed, or its state has expired.
  [[nodiscard]] bool held(const Pool& pool) const {
    const RouteState& state = route(pool.database->route);
    return !state.open || (state.fresh_until != 0 && now() >= state.fresh_until && settings_.rules.fresh_view_only);
  }
  [[nodiscard]] bool may_assign(const Pool& pool) const { return !pool.paused && !state_.paused && !held(pool); }
  [[nodiscard]] bool expects_primary(const Pool& pool) const {
    return pool.database->route == Route::primary && !route(Route::primary).standby;
  }
  [[nodiscard]] Tracking tracking_of(const Pool& pool) const {
    return is_postgresql(pool) ? pool.database->session_tracking.value_or(settings_.session_tracking) : Tracking::off;
  }
  [[nodiscard]] bool checks_logins(const Pool& pool) const {
    return settings_.check_logins && tracking_of(pool) != Tracking::off;
  }
  [[nodiscard]] bool resets_servers(const Client& client) const {
    return settings_.reset_servers && client.session.tracking != Tracking::off;
  }
  // The value that the client has set. Null: the server's default applies.
  [[nodiscard]] const std::string* own_value(const ParameterSet& set, std::string_view name) const;
  [[nodiscard]] std::string nonce() const;

  void send(Conn& to, std::string_view bytes) const;
  void send_error(Client& client, std::string_view severity, std::string_view sqlstate, std::string_view text) const;
  void want_input(Conn& conn, bool wanted) const {
    if (conn.input_wanted == wanted) return;
    conn.input_wanted = wanted;
    host_.want_input(conn, wanted);
  }
  // `source` is read only while `sink` has no backlog.
  void pace(Conn& source, const Conn& sink) const { want_input(source, !sink.backlog); }
  // To the front of `list`, so that the server that was used last is used next.
  void move_to(Server& server, ServerState state, ServerList& list) const {
    if (server.dead) return;
    server.list.unlink();
    server.state = state;
    server.since = now();
    list.push_front(server);
  }

  Host& host_;
  Directory& directory_;
  Ledger& ledger_;
  const Settings& settings_;
  ParameterSpace& parameters_;
  const WorkerState& state_;
  const size_t worker_;
};

template <class T>
struct Dependency {
  T& used_component;
};

// `class Orphans : Component<Assignment, Connector>` can call use<Assignment>() and use<Connector>(); any other use
// does not compile. The calls are direct. Components refer to each other, so a constructor must not call use().
template <class... Used>
class Component : protected Environment, Dependency<Used>... {
 public:
  // NOLINTNEXTLINE(google-explicit-constructor): it is explicit when it has a single argument
  explicit(sizeof...(Used) == 0) Component(const Environment& environment, Used&... used)
      : Environment(environment), Dependency<Used>{used}... {}

 protected:
  template <class T>
  [[nodiscard]] T& use() const {
    return Dependency<T>::used_component;
  }
};

}  // namespace pgdba::pool
