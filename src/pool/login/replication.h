// Gives each replication client a dedicated server, which logs in with the client's own startup parameters.
//
// Invariant: that server is never assigned to another client, and closes with its client. It counts against all limits,
// and an idle server is evicted for it.
#pragma once

#include "pool/component.h"

namespace pgdba::pool {

class Replication : Component<Admission, ConnectFailures, Connector> {
 public:
  using Component::Component;
  void admit(Client& client, Pool& pool);
  void open_servers(Pool& pool);
  // Sends the server's ParameterStatus values to its client only.
  void accepted(Server& server);
};

}  // namespace pgdba::pool
