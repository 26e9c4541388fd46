// What is known of a client's session, and of the session on the server that runs its transaction.
//
// Invariant: unless the client is pinned, its parameters and prepared statements are all that another server needs to
// continue the session.
#pragma once

#include "pool/catalog/catalog_reader.h"
#include "pool/session/session_objects.h"
#include "pool/session/session_query.h"
#include "pool/sql/traces.h"

namespace pgdba::pool {

// Of one client.
class Session {
 public:
  // The objects that cannot move to another server, as kinds of traces.h. The client is pinned while there is any.
  [[nodiscard]] uint32_t pins() const { return pins_; }
  [[nodiscard]] TimePoint pinned_at() const { return pinned_at_; }
  // True: it has become pinned, or has ceased to be.
  bool set_pins(uint32_t pins, TimePoint now) {
    if ((std::exchange(pins_, pins) != 0) == (pins != 0)) return false;
    pinned_at_ = now;
    return true;
  }
  [[nodiscard]] const SessionObjects* objects() const { return objects_.get(); }  // null: they are not known

  // The calls that may signal its server (backend_signals.h).
  [[nodiscard]] bool may_be_signaled() const { return signals_ != 0; }
  void count_signals(int change) { signals_ += change; }

  // What an EXECUTE may leave; null: nothing.
  [[nodiscard]] const Traces* prepared_traces() const { return prepared_traces_.get(); }
  void add_prepared_traces(const Traces& traces) {
    if (!prepared_traces_) prepared_traces_ = std::make_unique<Traces>();
    prepared_traces_->add(traces);
  }

  [[nodiscard]] bool has_drawn() const { return draw_ != 0; }  // possibly, from a sequence
  [[nodiscard]] bool asks_sequences() const { return asks_sequences_; }

 private:
  friend class SequenceValues;
  friend class SessionState;
  friend class SessionTracker;

  uint32_t pins_ = 0;
  int signals_ = 0;
  uint32_t unlisted_ = 0;        // counts the transactions that may have set custom parameters of unknown names
  uint32_t draw_ = 0;            // draw_key() of its last statement that may have drawn from a sequence
  bool asks_sequences_ = false;  // it has called lastval() or currval()
  TimePoint pinned_at_ = 0;
  Parameters before_call_;
  std::unique_ptr<Traces> prepared_traces_;
  std::unique_ptr<SessionObjects> objects_;
};

// What a pool has learned from its sessions.
struct PoolSessions {
  CustomParameters custom_parameters;
  std::vector<uint32_t> followed_draws;  // statements after which clients have called lastval() or currval()
  bool has_used_temp_tables = false;
  bool has_calls = false;
};

// What the parts of a ServerSession share.
class SessionState : protected BackendPart {
 public:
  SessionState(Backend& server, CatalogReader& reader) : BackendPart(server), catalog(reader) {}
  void join(PoolSessions* pool) { pool_ = pool; }
  void attach(Session& session) { session_ = &session; }
  [[nodiscard]] Session& session() const { return *session_; }  // of its client
  [[nodiscard]] PoolSessions& sessions() const { return *pool_; }

  // What the client's statements may have left since the session was last known.
  [[nodiscard]] const Traces& traces() const { return traces_; }
  [[nodiscard]] bool has(uint32_t kinds = ~0U) const { return (traces_.kinds & kinds) != 0; }
  void add(uint32_t kinds, uint32_t checks = 0) {
    traces_.kinds |= kinds;
    traces_.checks |= checks;
  }
  void add(const Traces& traces) { traces_.add(traces); }
  Traces take_traces() { return std::exchange(traces_, {}); }
  std::vector<std::string> take_reset_names() { return std::exchange(traces_.reset_names, {}); }
  // For the client's next request. An earlier one may have changed the settings, which PostgreSQL reports only before
  // ReadyForQuery.
  [[nodiscard]] sql::Quoting quoting() const {
    const bool changes =
        (!server_.requests.empty() || server_.requests.unsynced_portal()) && has(trace::parsing | trace::function);
    return changes ? sql::Quoting::unknown : space().parser_settings(*client().parameters)->quoting;
  }

  // A RESET may have taken back parameters of the client's startup packet.
  [[nodiscard]] bool needs_restore() const { return needs_restore_; }
  void set_needs_restore(bool needed) { needs_restore_ = needed; }
  // The parameters before the first statement that may have done so.
  [[nodiscard]] const Parameters& before_call() const { return session_->before_call_; }
  void save_parameters() {
    if (!needs_restore_) session_->before_call_ = client().parameters;
  }

  // ParserSettings::hash under which the server's plans were made; 0: it has none.
  [[nodiscard]] size_t plans() const { return plans_; }
  void set_plans(size_t settings) { plans_ = settings; }
  void mix_plans() { plans_ = 2; }  // they suit no client, because hashes are odd

  CatalogReader& catalog;

 private:
  Session* session_ = nullptr;
  PoolSessions* pool_ = nullptr;
  Traces traces_;
  bool needs_restore_ = false;
  size_t plans_ = 0;
};

class SessionPart : protected BackendPart {
 public:
  SessionPart(Backend& server, SessionState& state) : BackendPart(server), state_(state) {}

 protected:
  [[nodiscard]] Session& session() const { return state_.session(); }

  SessionState& state_;
};

}  // namespace pgdba::pool
