// Recognizes a server that speaks PostgreSQL's protocol but does not run SQL, such as the console of another pooler.
//
// Invariant: the checks of a pool are turned off only for an entry with a fixed host whose server has rejected both
// such a check and SELECT 1. They return when a server reports another version.
#pragma once

#include "pool/pools/component.h"

namespace pgdba::pool {

class ServerKind : Component<> {
 public:
  using Component::Component;
  // After the login. True: the server is answering InternalQuery::identify.
  bool identifies(Server& server);
  std::optional<Failure> rejected(Server& server, std::string_view error_body);  // nothing: it is being closed
  // A new server has failed. True: it has been closed, and the next one will be identified.
  bool doubts(Server& server, const Failure& failure);

 private:
  static size_t exchange(Pool& pool, size_t other_server);
};

}  // namespace pgdba::pool
