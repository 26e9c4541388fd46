// Makes a login through the pooler end as a login to PostgreSQL would, although it reuses a server connection.
//
// Invariant: no statement of a client runs before a server has confirmed, after that client connected, that its role
// may log in, that the server began with the role's current defaults, and that the startup parameters are valid. The
// check runs during the login if a server is available at once, and otherwise before the client's first statement.
#pragma once

#include "pool/login/admission.h"

namespace pgdba::pool {

class LoginChecks : Component<Admission> {
 public:
  using Component::Component;
  // Records how a new server connection began.
  void probe(Server& server);
  // Starts the check for the clients that are logging in, or admits them unchecked if no server is to be expected.
  void serve_logins(Pool& pool);
  // For the client of this server, which was admitted unchecked.
  void check_before_first_statement(Server& server);
  // What follows from the result of InternalQuery::login. A new server is accepted, or fails for Server::close_reason.
  enum class Next : uint8_t { wait, accept, fail, resume, requeue, idle };
  Next answered(Server& server);

 private:
  void start(Server& server, const Client& client);
  bool retries_with_less_access(Server& server, const LoginQuery& query);
  [[nodiscard]] std::pair<Parameters, bool> in_known_spelling(const Pool& pool, Parameters startup) const;
  void learn_spellings(const Server& server, const Client& client) const;
  bool learn_date_style(Server& server, const LoginQuery& query) const;
  Next probe_answered(Server& server, const LoginQuery& query);
  void finish(Server& server, Client& client, const LoginQuery& query);
  void retire_outdated(Pool& pool, const std::string& fingerprint);
  LoginQuery new_query(const Pool& pool) const;
};

}  // namespace pgdba::pool
