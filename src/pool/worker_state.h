// The state that every component can read. Only Core sets the time, only Routing the routes, and only Admin the rest.
#pragma once

#include <set>

#include "pool/connections.h"

namespace pgdba::pool {

inline constexpr const char* kSwitchover = "a switchover";  // as RouteState::why
inline constexpr const char* kPrimaryUnreachable = "this pooler cannot reach the primary";

// Whether servers of a route can be assigned. Fixed routes are always open.
struct RouteState {
  bool open = true;
  uint64_t term = 0;          // of the newest known leader (cluster_state.h); servers of an older term are closed
  TimePoint fresh_until = 0;  // no server is assigned on this state later; 0: it does not expire
  std::string why;            // if closed: what clients wait for
  std::string leader = {};
  std::string candidate = {};   // of an announced switchover; empty: there is none
  TimePoint upgrade_until = 0;  // closed for a major upgrade: until then, no timeout applies to a waiting client
  bool standby = false;         // the leader is a standby leader
  bool rejects = false;         // closed, and clients receive `why` instead of waiting
  bool unreachable = false;     // closed, and clients are sent to another pooler (primary_refusal.h)
  TimePoint held_since = 0;     // set by Routing; for an open route, when it will expire
};

struct RouteLoad {
  int assigned = 0, waiting = 0;
};

struct RemainingServers {
  int servers = 0;
  int marked = 0;  // to be closed when they are released
};

struct WorkerState {
  TimePoint now = 0;
  mutable Agenda agenda;
  std::array<RouteState, 4> routes;  // by Route
  bool paused = false;               // all databases
  std::set<std::string, std::less<>> paused_databases, disabled_databases;

  // An empty name stands for the pause of all databases, which is separate from that of each one.
  [[nodiscard]] bool is_paused(std::string_view database) const {
    return database.empty() ? paused : paused_databases.contains(database);
  }
};

}  // namespace pgdba::pool
