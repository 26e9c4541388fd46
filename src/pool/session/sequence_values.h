// Keeps one client's sequence values from another client's lastval() and currval() where SessionReset does not discard
// them.
//
// Invariant: DISCARD SEQUENCES precedes a client's first such call on a server that it has not drawn from, and from
// then on its first request on each server that another client has used.
#pragma once

#include "pool/session/function_calls.h"

namespace pgdba::pool {

class SequenceValues : SessionPart {
 public:
  SequenceValues(Backend& server, SessionState& state, FunctionCalls& calls)
      : SessionPart(server, state), calls_(calls) {}
  // The server's values may be another client's.
  [[nodiscard]] bool foreign() const { return foreign_; }
  void client_changed() { foreign_ = true; }
  void cleared() { foreign_ = drawn_ = false; }

  // Statements that may draw from a sequence, after which its last value may be the client's own.
  void note_text(std::string_view sql) {
    note_insert(sql);
    if ((foreign_ || !drawn_) && may_draw(sql)) note_drawing_statement(sql);
  }
  void note_drawing_statement(std::string_view sql) {
    foreign_ = false;
    drawn_ = true;
    note_insert(sql);
  }
  void note_traces(const Traces& traces) {
    if ((traces.kinds & (trace::draws | trace::function)) != 0 && draw_ == 0)
      draw_ = traces.functions.empty() ? 1 : draw_key(traces.functions.front());
  }
  // When the client releases the server: draw_key() of such a statement in its transaction, or 0.
  uint32_t take_draw() {
    return draw_ == 0 || client().tracking == Tracking::off ? 0 : session().draw_ = std::exchange(draw_, 0);
  }
  void forget_draw() { draw_ = 0; }

  // Calls of lastval() and currval().
  void note_call() const;
  bool may_read(const Traces& traces) const;
  void discard_before(const Traces& traces);  // a Parse or a Bind, and before what is prepared for it
  void discard_before_query(std::string_view text, const Traces& traces);
  void discard();
  void discard_completed() { discards_ = false; }
  void request_failed() { foreign_ = std::exchange(discards_, false) || foreign_; }

 private:
  // Statements with other beginnings are covered by trace::draws.
  void note_insert(std::string_view sql) {
    const char first = sql.empty() ? '\0' : static_cast<char>(sql[0] | 0x20);
    if (first == 'i' || first == 'w' || first == 'm') draw_ = draw_key(sql);
  }

  FunctionCalls& calls_;
  bool foreign_ = false;
  bool drawn_ = false;     // it may have any values
  bool discards_ = false;  // DISCARD SEQUENCES is among the requests, and an error would skip it
  uint32_t draw_ = 0;
};

}  // namespace pgdba::pool
