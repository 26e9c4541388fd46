// Applies a client's settings to the server that it is assigned.
//
// Invariant: the client's requests reach the server only behind the statements that apply its settings. If PostgreSQL
// might reject or cancel those statements, the requests wait for their result.
//
// Invariant: when startup parameters are restored after a transaction has ended, the client never receives an error of
// that query as the result of its own statement, and requests that it sends meanwhile wait.
#pragma once

#include "pool/component.h"

namespace pgdba::pool {

class SessionSettings : Component<Batch, CancelRequests, Closer, InternalQueries, RecoveryDriver, RelayOutput,
                                  ResponseRelay, SessionReset> {
 public:
  using Component::Component;
  bool fit_settings(Server& server, Client& client);
  void settings_fit(Server& server);
  void log_login_settings(const Server& server, Client& client);
  void respell_startup(Client& client);
  bool restore_startup(Server& server);
  size_t hidden_responses(Server& server, std::string_view in);
  void close_unrestored(Client& client, const std::string& reason);

 private:
  void log_changes(const Server& server, const Client& client);
  void log_spellings(const Server& server, const Client& client);
  void send_restore(Server& server, std::string_view sql);
  void read_restore_response(Server& server, const wire::Message& message, std::string_view raw);
  bool restore_answered(Server& server);
  bool preface_answered(Server& server);
};

}  // namespace pgdba::pool
