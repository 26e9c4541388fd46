// Makes RESET, DISCARD ALL and SET TO DEFAULT return to the parameters of the client's startup packet.
//
// A server connection has never seen that packet, so the pooler sets the parameters again. Invariant: it does so
// directly behind the command and in the same transaction, so no statement of the client sees the server's defaults.
// The client receives no result of the inserted statements. DISCARD ALL cannot be rolled back, so an error in the
// statements that follow it disconnects the client.
//
// A Query is refused if the place of such a command in it is not certain. If its text is incomplete or signals a
// client, or the pooler does not manage the statement's name, SessionSettings restores the parameters after the query.
#pragma once

#include "pool/component.h"
#include "pool/relay/message_cursor.h"

namespace pgdba::pool {

class StartupResets : Component<Batch, InternalRequests, RequestRelay> {
 public:
  using Component::Component;
  // For a complete Query. True: Naming::refusal has been set.
  bool refuses(Client& client, std::string_view text, const Traces& traces) const;
  // Before a Query with resets. False: it waits until earlier requests have been answered.
  bool ready_for_query(Client& client, const Traces& traces);
  // True: the Query has been sent in another form, and is among the server's requests.
  bool send_query(Client& client, std::string_view text, const std::vector<Reset>& resets);

  void bind(Client& client, std::string_view portal, const Traces* traces);
  Step execute(Client& client, MessageCursor& cursor);
  // Whether the server is executing the statements that follow a DISCARD ALL.
  static bool restores_after_discard(const Server& server);

  // For a restore after the query: removes the parameters that the current role might not be allowed to set, and
  // returns a statement that sets those among them that were reset. Empty if there are none.
  static std::string take_privileged(const Server& server, std::vector<Setting>& startup);

 private:
  [[nodiscard]] std::vector<Setting> affected(const Client& client, const Reset& reset) const;
  std::vector<std::string> statements_after(Client& client, const Reset& reset) const;
  void send_discard(Server& server, std::string_view text, const std::vector<std::string>& statements);
};

}  // namespace pgdba::pool
