// Updates for the open web pages: one shared snapshot per second, created only while a page is open.
//
// Invariant: lease renewal has priority. There is no background task: the first listener that needs a newer snapshot
// queries the other members, and waits while the event loop is behind. There are at most kMostListeners, each with one
// snapshot in flight; a slow reader skips snapshots.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "agent/health_monitor.h"
#include "agent/rest/node.h"
#include "agent/ui/film.h"
#include "agent/ui/transactions.h"
#include "net/http_server.h"
#include "net/loop.h"

namespace pgdba::agent::ui {

class Live {
 public:
  static constexpr int kMostListeners = 16;

  Live(net::Loop& loop, rest::Node& node, HealthMonitor& health, const Film& film, Transactions::Target postgres);

  // nullopt: all places are taken.
  std::optional<net::HttpStream> listen();
  // This member's count, for the pages at other members.
  Task<wire::JsonValue> transactions();
  void close_unused_connection();  // from time to time

  struct State;

 private:
  std::shared_ptr<State> state_;
};

}  // namespace pgdba::agent::ui
