// Server connections that only read WAL positions for other components.
//
// Invariants: an observer has the identity of a pool, but counts against none of its limits, so it never waits behind
// clients. It serves no client, and its failures affect none. PAUSE waits for it.
#pragma once

#include "pool/servers/connector.h"

namespace pgdba::pool {

class Observers : Component<Connector, Registry> {
 public:
  using Component::Component;
  ~Observers();
  Observers(const Observers&) = delete;
  Observers& operator=(const Observers&) = delete;

  Server& open(Pool& pool, const std::string& member, ObserverOwner& owner, bool of_leader);
  // `request` ends with one ReadyForQuery, at which the owner receives the rows.
  static void ask(Server& observer, std::string_view request);
  // Its owner has to close it as soon as it can.
  [[nodiscard]] static bool obstructs(const Server& observer);

  void logged_in(Server& observer);
  size_t responses(Server& observer, std::string_view in);
  void close(Server& observer, std::string_view why);  // one that has logged in
  void tick();

 private:
  ServerList servers_;
};

}  // namespace pgdba::pool
