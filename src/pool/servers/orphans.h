// Finishes the transactions of clients that disconnected while the pooler was holding back their commit.
//
// Invariant: such a transaction commits when it would on a direct connection: if its statements succeed, and the server
// would not have noticed the disconnection by sending results. The commit is sent after all earlier responses have
// arrived. An orphan counts against no limit, and is never assigned again. PAUSE and a graceful shutdown wait for it.
#pragma once

#include "pool/pools/registry.h"
#include "pool/servers/assignment.h"

namespace pgdba::pool {

class Orphans : Component<Assignment, Registry> {
 public:
  using Component::Component;
  ~Orphans();
  Orphans(const Orphans&) = delete;
  Orphans& operator=(const Orphans&) = delete;

  // Takes the server from its client. `commit`: the messages that have been held back.
  void adopt(Server& server, std::string commit);
  // Returns how much of the input has been read.
  size_t responses(Server& server, std::string_view in);
  void close(Server& server, std::string_view why);
  void tick();

 private:
  // False: the server has been closed.
  bool response(Server& server, char type);
  bool commit_when_answered(Server& server);

  ServerList servers_;
};

}  // namespace pgdba::pool
