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

#include "pool/session/session.h"

namespace pgdba::pool {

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
  // The ErrorResponse or NoticeResponse with the position in the client's text.
  [[nodiscard]] std::string with_client_position(std::string_view error_message) const;

 private:
  std::vector<Insertion> all_;
  size_t completed_ = 0;  // the client's SET and RESET commands
  size_t running_ = 0;
};

class StartupResets : SessionPart {
 public:
  using SessionPart::SessionPart;
  // For a complete Query. True: it has to fail with Backend::refusal.
  bool refuses(std::string_view text, const Traces& traces) const;
  [[nodiscard]] bool needs_empty_pipeline(const Traces& traces) const;
  // True: the Query has been sent in another form, and is among the server's requests.
  bool send_query(std::string_view text, const std::vector<Reset>& resets);
  [[nodiscard]] const Insertions* insertions() const { return insertions_.get(); }  // into the running Query
  // While there are insertions. True: this response belongs to one of them.
  bool hides(const MessageCursor& cursor);

  void bind(std::string_view portal, const Traces* traces);
  [[nodiscard]] bool has_portals() const { return !portals_.empty(); }
  void forget_portals() { portals_.clear(); }
  Step execute(MessageCursor& cursor);
  // Whether the server is executing the statements that follow a DISCARD ALL.
  [[nodiscard]] bool restores_after_discard() const;

  // For a restore after the query: removes the parameters that the current role might not be allowed to set, and
  // returns a statement that sets those among them that were reset. Empty if there are none.
  std::string take_privileged(std::vector<Setting>& startup) const;

 private:
  // The statements that follow the Execute of a portal.
  struct PortalReset {
    std::vector<std::string> statements;
    bool discards = false;
  };
  struct RequestRange {
    uint64_t begin = 0, end = 0;  // the numbers of requests, excluding `end`
  };

  [[nodiscard]] bool may_have_other_role() const;
  [[nodiscard]] bool may_quote_all() const;
  void append_after_discard(std::string& messages, std::vector<std::string> statements);
  [[nodiscard]] std::vector<Setting> affected(const Reset& reset) const;
  [[nodiscard]] std::vector<std::string> statements_after(const Reset& reset) const;
  void send_discard(std::string_view text, const std::vector<std::string>& statements);

  std::unique_ptr<Insertions> insertions_;
  std::map<std::string, PortalReset, std::less<>> portals_;
  std::vector<RequestRange> after_discard_;  // the requests that restore the parameters after each DISCARD ALL
};

}  // namespace pgdba::pool
