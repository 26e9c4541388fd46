// Clears the withheld output of logical consumers (change_gate.h) once the synchronous standbys have its WAL.
//
// PostgreSQL decodes only WAL that it has flushed. Output that arrived before a sample began is therefore safe when the
// standbys have reached the server's position in that sample. An observer takes the samples: a connection beyond the
// pool's limits, which the consumers may exhaust.
//
// Invariants: a sample counts only for the backends that it has found, so it never comes from another server. A pool
// has one observer per address. A consumer waits for the standbys as long as a commit does, but only for
// failover_hold_timeout while their position is not known.
#pragma once

#include "pool/servers/connector.h"
#include "pool/servers/standby_position.h"

namespace pgdba::pool {

class StandbyWatch : Component<Connector, Registry> {
 public:
  using Consumers = ListBy<Server, &Server::standby_watch>;

  using Component::Component;
  ~StandbyWatch();
  StandbyWatch(const StandbyWatch&) = delete;
  StandbyWatch& operator=(const StandbyWatch&) = delete;

  // Until the server unlinks itself. While it waits, its input is presented again whenever more of it is cleared.
  void follow(Server& server) { consumers_.push_back(server); }
  Consumers& consumers() { return consumers_; }

  // For an observer.
  static void logged_in(Server& observer);
  size_t responses(Server& observer, std::string_view in);
  void login_failed(const Server& observer, std::string_view why);
  void close(Server& observer, std::string_view why);

  [[nodiscard]] bool idle() const { return consumers_.empty() && observers_.empty(); }
  void progress();  // after each round of events

 private:
  void serve(Server& consumer);
  void begin_sample(Server& observer);
  void end_sample(Server& observer);
  void apply(const StandbySample& sample, Server& consumer);
  void check_observer(Server& observer);

  Consumers consumers_;
  Consumers observers_;  // including those that are logging in
};

}  // namespace pgdba::pool
