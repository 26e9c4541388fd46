// Takes clients off lost servers and carries out the steps that their Recovery decides.
//
// Invariants: while a client has a Recovery, none of its new requests reaches a server. A client that is disconnected
// meanwhile, for whatever reason, first receives a success that is known, or 08007 if the outcome is not. It gets
// the next free server of its pool, and the time until one is free does not count against failover_hold_timeout.
#pragma once

#include "pool/servers/assignment.h"

namespace pgdba::pool {

// Leaves a server in a failed transaction block.
inline constexpr std::string_view kFailedBlock =
    "BEGIN;SELECT 'pgdba: transaction lost with its server'::pg_catalog.int4";

class RecoveryDriver : Component<Assignment> {
 public:
  using Component::Component;
  // Closes the server and begins to recover its client. False: recovery does not apply, and nothing has changed.
  bool take_over(Server& server, LossCause cause, std::string_view why);
  // The same, but the client is disconnected if recovery does not apply.
  void server_lost(Server& server, LossCause cause, std::string_view why);
  // Reads the body of an ErrorResponse or NoticeResponse. Nothing: it does not announce a recoverable loss.
  [[nodiscard]] std::optional<LossCause> announced_loss(Server& server, std::string_view body) const;

  // The error for the client of a lost server. It states only what is certain, and is not sent twice.
  [[nodiscard]] CloseReason close_reason_of(const Server& server) const;
  // True: the message announces the loss of the server, which has been closed so that its client can be recovered.
  bool ends_server(Server& server, const wire::Message& message);

  // These require a client that has a Recovery.
  void input(Client& client, std::string_view bytes);
  void inquiry_answered(Server& server);
  bool cancel(Client& client);  // false: its statement is canceled as usual
  // Returns the reason that the client receives after `responses`.
  CloseReason close(Client& client, const CloseReason& reason, std::string& responses);

  [[nodiscard]] bool idle() const { return clients_.empty(); }
  void progress();  // after each round of events

 private:
  void begin(Client& client, LostTransaction lost, std::string_view why);
  void leave_server(Client& client, std::string_view why);
  bool advance(Client& client);
  void decide(Client& client);
  [[nodiscard]] bool waits_behind_others(const Client& client) const;
  void run(Client& client, std::string_view requests);
  bool restores(Client& client);
  void repeat(Client& client);
  bool advance_repetition(Client& client);
  bool advance_failure(Client& client);
  void count(Client& client, uint64_t RecoveryCounters::* counter, std::string_view result);
  void accept_repetition(Client& client);
  void finish(Client& client);
  void resume(Client& client);

  std::vector<Client*> clients_;
  TimePoint progressed_at_ = 0;
};

}  // namespace pgdba::pool
