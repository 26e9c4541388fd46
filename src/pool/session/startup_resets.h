// Makes RESET, DISCARD ALL and SET TO DEFAULT return to the parameters of the client's startup packet.
//
// A server connection has never seen that packet, so the pooler sets the parameters again. Invariant: it does so
// directly behind the command and in the same transaction, so no statement of the client sees the server's defaults.
// The client receives no result of the inserted statements.
//
// This requires a text that can be split into statements unambiguously, is complete and signals no client, and a
// statement whose name the pooler manages. Otherwise SessionSettings restores the parameters after the query.
#pragma once

#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "pool/relay/message_cursor.h"
#include "pool/session/parameters.h"
#include "pool/sql/traces.h"

namespace pgdba::pool {

class Core;
struct Client;
struct Server;

// The statements that were inserted into a running Query.
class Insertions {
 public:
  struct Insertion {
    size_t ordinal = 0;  // Reset::ordinal of the command that it follows
    size_t statements = 0;
    size_t position = 0, length = 0;  // in characters of the client's text
  };
  void add(Insertion insertion) { all_.push_back(insertion); }

  [[nodiscard]] bool running() const { return running_ != 0; }
  // For each CommandComplete. True: it belongs to an inserted statement.
  bool complete(std::string_view tag);
  // The ErrorResponse with the position in the client's text.
  [[nodiscard]] std::string with_client_position(std::string_view error_message) const;

 private:
  std::vector<Insertion> all_;
  size_t completed_ = 0;  // the client's SET and RESET commands
  size_t running_ = 0;
};

// The statements that follow the Execute of a portal, by its name.
using PortalResets = std::map<std::string, std::vector<std::string>, std::less<>>;

class StartupResets {
 public:
  explicit StartupResets(Core& core) : core_(core) {}

  // Before a Query with resets. False: it waits until earlier requests have been answered.
  bool ready_for_query(Client& client, const Traces& traces);
  // True: the Query has been sent in another form, and is among the server's requests.
  bool send_query(Client& client, std::string_view text, const std::vector<Reset>& resets);

  void bind(Client& client, std::string_view portal, const Traces* traces);
  Step execute(Client& client, Walk& walk);

  // For a restore after the query: removes the parameters that the current role might not be allowed to set, and
  // returns a statement that sets those among them that were reset. Empty if there are none.
  static std::string take_privileged(const Server& server, std::vector<Setting>& startup);

 private:
  [[nodiscard]] std::vector<Setting> affected(const Client& client, const Reset& reset) const;
  std::vector<std::string> statements_after(Client& client, const Reset& reset) const;
  void send_discard(Server& server, std::string_view text, const std::vector<std::string>& statements);

  Core& core_;
};

}  // namespace pgdba::pool
