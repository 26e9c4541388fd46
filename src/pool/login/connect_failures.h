// Decides what follows from a failed server login: when to retry, which clients receive the error, and what is logged.
//
// Invariants: waiting clients receive a refusal by PostgreSQL unless another server will become free or a failover may
// be its cause. A cluster is retried within milliseconds, so the log lines of an attempt are held back until it has
// succeeded, or has failed for a reason that was not logged recently.
#pragma once

#include "pool/component.h"

namespace pgdba::pool {

class ConnectFailures : Component<Closer, Connector, LoginChecks, ReplicaReads, ServerKind, UnixSocketSwitch> {
 public:
  using Component::Component;
  // True: the pool has no server and its last login failed recently, so a client receives that error instead of
  // waiting.
  [[nodiscard]] bool fails_fast(const Pool& pool) const;
  void fail_fast(Client& client);
  void log_attempt(Server& server, LogLevel level, std::string text, bool names_it = true);
  void flush_log(Server& server);
  // A member rejects all clients briefly while its role changes. Only a longer rejection causes a warning.
  [[nodiscard]] bool is_briefly_blocked(const Server& server, const Failure& failure) const;
  void login_failed(Server& server, Failure failure);
  size_t credentials_hash(const Pool& pool);
  // A client has logged in with the role's new password.
  void forget_outdated_failure(Pool& pool);
  // True: a failover can cause this failure, because the server is down, starting, or blocks client connections (G4).
  [[nodiscard]] bool may_be_failover(const Pool& pool, const Failure& failure) const;
  // True: it is too early for the next attempt. The delay is short in a cluster, where another member takes over soon.
  [[nodiscard]] bool delays_retry(const Pool& pool) const;

 private:
  [[nodiscard]] bool is_logged(Pool& pool, const std::string& failure) const;
  bool is_refused_by_rules(const Server& server, Failure& failure);
  bool makes_room(const Server& server, const Failure& failure);
  static bool others_serve(const Pool& pool);
};

}  // namespace pgdba::pool
