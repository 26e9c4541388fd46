// Switches a server on the pooler's own host from TCP to its Unix socket, which costs less.
//
// Invariant: the socket grants nothing that TCP would not. The `local` lines of pg_hba.conf may be wider, and admit the
// superuser while client connections are blocked. So each server logs in and is verified over TCP first. That session
// stays open, and the second one is used only if it finds the first in pg_stat_activity: then it is the
// same PostgreSQL, and no sessions were terminated in between. A failure of the socket is reported to no client; the
// pool uses TCP for a while.
#pragma once

#include "pool/pools/component.h"

namespace pgdba::pool {

class UnixSocketSwitch : Component<> {
 public:
  using Component::Component;
  // True: it logs in a second time.
  bool try_switch(Server& server);
  void ask_for_tcp_session(Server& server);
  bool finds_tcp_session(Server& server);  // in the result
  void fall_back_to_tcp(Server& server, const std::string& why);
};

}  // namespace pgdba::pool
