// Finds out what a transaction has left in its session: settings, which follow the client, and objects, which pin it.
//
// The SQL text only raises the suspicion (traces.h). The server is queried after the transaction, so a rollback, an
// error or PostgreSQL's spelling of a value need no special care. Invariant: a server on which state is suspected is
// not assigned to another client before that query has been answered.
#pragma once

#include "pool/session/session_reset.h"

namespace pgdba::pool {

// The kinds of traces that tie a client to its server.
inline constexpr uint32_t kPins = trace::objects | trace::irreversible;

// What the statements that have been sent mean for other connections.
struct Announcements {
  std::vector<std::string> databases;  // to which they need exclusive access
  bool snapshot = false;               // they export one
};

class SessionTracker : SessionPart {
 public:
  SessionTracker(Backend& server, SessionState& state, FunctionCalls& calls, SequenceValues& sequences,
                 SessionReset& reset)
      : SessionPart(server, state), calls_(calls), sequences_(sequences), reset_(reset) {}

  // True: the statement has to fail with Backend::refusal.
  bool refuses(const Traces& traces) const;
  // `references` is null if they are not known. True: the server's prepared statements have to be prepared again.
  [[nodiscard]] bool suspect(Traces traces, const References* references);
  [[nodiscard]] bool suspect_bound(Traces traces, const References* references, std::string_view values);
  [[nodiscard]] bool announces() const { return announcements_ != nullptr; }
  std::unique_ptr<Announcements> take_announcements() { return std::move(announcements_); }

  // What the server has to be asked when the transaction has ended; 0: nothing.
  [[nodiscard]] uint32_t unknown() const {
    const uint32_t pins = session().pins();
    if (pins == 0 && !state_.has() && client().tracking != Tracking::server && client().parameters->own.empty())
      return 0;
    // A backend that was told to terminate notices it at its next query.
    return (session().may_be_signaled() ? 0 : pins & trace::signaled) | unknown_state();
  }
  // Starts InternalQuery::session. If CatalogReader reads definitions first, send_check() has to follow.
  void check(uint32_t unknown, bool lists_objects);
  void check_if_needed(bool lists_objects) {
    if (const uint32_t kinds = unknown()) return check(kinds, lists_objects);
    state_.take_traces();
  }
  void send_check();
  [[nodiscard]] const Traces& checked_traces() const { return asked_; }
  [[nodiscard]] SessionQuery& query() const { return *query_; }
  // Returns the kinds for which the client is pinned; it may have left meanwhile. Nothing: the query is repeated.
  std::optional<uint32_t> answered();
  void forget_statements() { prepared_checks_.clear(); }

  void leave_behind(uint32_t kinds);
  [[nodiscard]] bool needs_discard() const { return unclean_; }
  void discarded() { unclean_ = false; }
  // The session's own value when it first used a temporary table, which is empty if it had none.
  [[nodiscard]] const std::optional<std::string>& temp_buffers() const { return temp_buffers_; }

 private:
  Announcements& announce() {
    return *(announcements_ ? announcements_ : announcements_ = std::make_unique<Announcements>());
  }
  [[nodiscard]] uint32_t unknown_state() const;
  [[nodiscard]] bool has_too_many_settings(const Traces& traces) const;
  [[nodiscard]] bool may_be_temporary() const;
  [[nodiscard]] std::vector<std::string> unlisted_settings(const Traces& traces) const;
  void send_session_query(SessionQuery::Request request);
  bool retries(const SessionQuery& query);
  std::vector<Setting> own_settings(const SessionQuery& query);
  void remember_objects(const SessionQuery& query, uint32_t pins) const;

  FunctionCalls& calls_;
  SequenceValues& sequences_;
  SessionReset& reset_;
  std::unique_ptr<Announcements> announcements_;
  bool unclean_ = false;
  std::optional<std::string> temp_buffers_;
  size_t session_queries_ = 0;
  std::vector<std::string> prepared_checks_;  // the texts of the session queries that the server has prepared

  // Of the running check.
  Traces asked_;
  uint32_t unknown_ = 0;
  bool lists_objects_ = false, for_client_ = false;
  std::unique_ptr<SessionQuery> query_;
  std::vector<Setting> kept_;  // the settings that it does not read
};

}  // namespace pgdba::pool
