// Clears the withheld output of logical consumers (change_gate.h) once the synchronous standbys have its WAL.
//
// PostgreSQL decodes only WAL that it has flushed. Output that arrived before a sample began is therefore safe when the
// standbys have reached the server's position in that sample. An observer takes the samples.
//
// Invariants: a sample counts only for the backends that it has found, so it never comes from another server. A pool
// has one observer per address. A consumer waits for the standbys as long as a commit does, but only for
// failover_hold_timeout while their position is not known.
#pragma once

#include "pool/servers/observers.h"
#include "pool/servers/standby_position.h"

namespace pgdba::pool {

class StandbyWatch : Component<Observers>, ObserverOwner {
 public:
  using Consumers = ListBy<Server, &Server::standby_watch>;

  using Component::Component;

  // Until the server unlinks itself. While it waits, its input is presented again whenever more of it is cleared.
  void follow(Server& server) { consumers_.push_back(server); }
  Consumers& consumers() { return consumers_; }

  [[nodiscard]] bool idle() const { return consumers_.empty() && observers_.empty(); }
  void progress();  // after each round of events

 private:
  void serve(Server& consumer);
  void begin_sample(Server& observer);
  void answered(Server& observer) override;
  void closed(const Server& observer, std::string_view why) override;
  void apply(const StandbySample& sample, Server& consumer);
  void check_observer(Server& observer);

  Consumers consumers_;
  Consumers observers_;  // including those that are logging in
};

}  // namespace pgdba::pool
