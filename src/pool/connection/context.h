// What all connections and pools of one worker share. Only Core sets the time, only Routing the routes, and only Admin
// the pauses.
#pragma once

#include <set>

#include "pool/connection/agenda.h"
#include "pool/connection/batch.h"
#include "pool/connection/parameters.h"
#include "pool/connection/settings.h"

namespace pgdba::pool {

// Microseconds on a clock that does not jump; set once per round of the event loop.
using TimePoint = int64_t;
// A limit of 0 is none.
inline bool over(TimePoint since, TimePoint now, std::chrono::microseconds limit) {
  return limit.count() > 0 && now - since > limit.count();
}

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

struct Context {
  using Digest = std::array<uint8_t, 16> (*)(std::string_view bytes);

  Host& host;
  const Settings& settings;
  const Digest digest;
  const size_t worker = 0;
  ParameterSpace parameters{settings.tracked};
  Agenda agenda{};
  Batch batch{};
  Batch answers{};  // responses that the pooler generates
  TimePoint now = 0;
  std::array<RouteState, 4> routes{};  // by Route
  TimePoint wake_at = 0;               // a round is due by then, even without an event; 0: none is
  bool paused = false;                 // all databases
  std::set<std::string, std::less<>> paused_databases{}, disabled_databases{};

  void wake_by(TimePoint time) { wake_at = wake_at == 0 || time < wake_at ? time : wake_at; }
  [[nodiscard]] const RouteState& route(Route which) const { return routes[static_cast<size_t>(which)]; }
  // An empty name stands for the pause of all databases, which is separate from that of each one.
  [[nodiscard]] bool is_paused(std::string_view database) const {
    return database.empty() ? paused : paused_databases.contains(database);
  }
};

}  // namespace pgdba::pool
