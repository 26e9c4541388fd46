// Decides what follows from a failed server login: when to retry, which clients receive the error, and what is logged.
//
// Invariants: waiting clients receive a refusal by PostgreSQL unless another server will become free or a failover may
// be its cause. A cluster is retried within milliseconds, so the log lines of an attempt are held back until it has
// succeeded, or has failed for a reason that was not logged recently.
#pragma once

#include "pool/servers/connector.h"
#include "pool/servers/replica_reads.h"
#include "pool/servers/server_kind.h"
#include "pool/servers/unix_socket.h"

namespace pgdba::pool {

class ConnectFailures : Component<Connector, ReplicaReads, ServerKind, UnixSocketSwitch> {
 public:
  using Component::Component;
  void log_attempt(Server& server, LogLevel level, std::string text, bool names_it = true);
  void flush_log(Server& server);
  // A member rejects all clients briefly while its role changes. Only a longer rejection causes a warning.
  [[nodiscard]] bool is_briefly_blocked(const Server& server, const Failure& failure) const;
  void login_failed(Server& server, Failure failure);

 private:
  [[nodiscard]] bool is_logged(Pool& pool, const std::string& failure) const;
  bool primary_decides(Server& server, const Failure& failure);
  bool is_refused_by_rules(const Server& server, Failure& failure);
  bool makes_room(const Server& server, const Failure& failure);
  static bool others_serve(const Pool& pool);
};

}  // namespace pgdba::pool
