// Admits an authenticated client to its pool, and sends it the server's ParameterStatus values.
//
// Invariant: a client receives the values of the pool's newest server at login, and later changes before the first
// response of its next server.
#pragma once

#include "pool/pools/registry.h"

namespace pgdba::pool {

class Admission : Component<Registry> {
 public:
  using Component::Component;
  void admit(Client& client, Pool& pool);
  // `bytes` is sent first.
  void complete_login(Client& client, std::string bytes);
  // Sends `bytes`, BackendKeyData and ReadyForQuery, which end every login.
  void send_ready(Client& client, std::string bytes);
  // The dedicated server of a replication client has logged in. Its ParameterStatus values go to that client only.
  void start_replication(Server& server);
  // The values that this new server has reported become those of its pool.
  void record_parameters(Server& server);
  // Sends all untracked values, because the client may have missed several changes.
  void report_changes(Client& client);
  // For a ParameterStatus that is not tracked. Only in_hot_standby describes the server; the others depend on the
  // client's settings or role.
  void on_untracked(Server& server, std::string_view name, std::string_view value);
  static void report_hot_standby(Pool& pool, std::string_view value);
};

}  // namespace pgdba::pool
