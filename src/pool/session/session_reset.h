// Resets a server's session before it serves another client.
//
// Invariant: whatever SessionTracker has or has not found, no request of a client runs in a session that another
// client has used until a reset has committed there. Either the client waits for the reset, or only one batch of its
// requests follows it, which PostgreSQL skips if the reset fails (reset_script.h). A server whose reset fails is
// closed.
#pragma once

#include "pool/component.h"
#include "wire/pg_frame.h"

namespace pgdba::pool {

class SessionReset
    : Component<Assignment, Batch, CatalogReader, Closer, InternalQueries, RecoveryDriver, StatementRelay> {
 public:
  using Component::Component;
  // True: the client waits for the reset, and is then assigned again.
  bool assigned(Server& server);
  void released(Server& server, const Client& client) const;
  void query_answered(Server& server);
  void query_failed(Server& server, std::string_view error_body);

  // Before the client's first request, if the reset is still due. It includes the client's settings.
  void send_pipeline(Server& server);
  static void note_requests(Server& server, std::string_view requests);
  // With ResetState::holds_input. True: a request of this type waits until the pipeline has been answered.
  bool holds(Client& client, char type) const;
  // While the pipeline is pending. False: the server has been closed.
  bool read_response(Server& server, const wire::Message& message);

 private:
  [[nodiscard]] bool needs_query(const Server& server) const;
  ResetOptions begin(Server& server);
  Parameters initial_parameters(Server& server);
  void repeat_elsewhere(Server& server, std::string_view why);
  void pipeline_failed(Server& server, std::string_view error_body);
};

}  // namespace pgdba::pool
