// Logs in to PostgreSQL on a new server connection, up to its first ReadyForQuery.
//
// Invariant: the login succeeds only after AuthenticationOk and, with SCRAM, a valid server signature. A server
// can cause at most one key derivation, and report only a bounded number of parameters.
#pragma once

#include "pool/servers/connect_failures.h"
#include "pool/servers/server_verifier.h"

namespace pgdba::pool {

inline constexpr std::string_view kLoginFailed = "login failed";

class ServerAuthenticator : Component<ConnectFailures, ServerVerifier> {
 public:
  using Component::Component;
  void derived(Server& server, const Result<wire::ScramKeys>& keys);
  void server_connected(Server& server);
  size_t input(Server& server, std::string_view in);

 private:
  void no_password(Server& server, const std::string& method, const std::string& why);
  void on_authentication(Server& server, std::string_view body);
  void find_keys(Server& server, const wire::ScramChallenge& challenge);
  void answer_challenge(Server& server, const wire::ScramKeys& keys);
};

}  // namespace pgdba::pool
