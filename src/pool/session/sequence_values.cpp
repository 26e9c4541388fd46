#include "pool/session/sequence_values.h"

#include <algorithm>

#include "pool/connection/internal_requests.h"
#include "pool/sql/classifier.h"

namespace pgdba::pool {

void SequenceValues::note_call() const {
  constexpr size_t kMostDraws = 256;
  std::vector<uint32_t>& draws = state_.sessions().followed_draws;
  if (session().draw_ != 0 && draws.size() < kMostDraws && std::ranges::count(draws, session().draw_) == 0)
    draws.push_back(session().draw_);
  session().asks_sequences_ = true;
}

// A function whose definition has not been read yet may call them too.
bool SequenceValues::may_read(const Traces& traces) const {
  const bool calls = !traces.functions.empty() && client().tracking != Tracking::text;
  const std::optional<uint32_t> called = calls ? calls_.current_kinds(traces.functions) : 0;
  if (((traces.kinds | called.value_or(0)) & trace::sequence) != 0) {
    note_call();
    return true;
  }
  return drawn_ && !called;
}

void SequenceValues::discard_before(const Traces& traces) {
  if (!may_read(traces)) return;
  Requests& requests = server_.requests;
  if (!foreign_ || requests.skipping()) return;
  if (requests.clean() && (!server_.own_unnamed || server_.transaction.status() == 'E')) return discard();
  // A Query would end what the client has begun, and its unnamed statement.
  std::string messages;
  open_portal(server_, messages, "DISCARD SEQUENCES");
  execute_portal(server_, messages, 0);
  insert_messages(server_, messages);
  foreign_ = false;
  discards_ = true;
}

// The discard is omitted where it could commit the client's implicit transaction or take its snapshot too early.
void SequenceValues::discard_before_query(std::string_view text, const Traces& traces) {
  const char status = server_.transaction.status();
  if (status != 'E' && server_.requests.unsynced_portal()) return;
  const bool fails = (traces.kinds & (trace::sequence | trace::draws | trace::writes | trace::function)) ==
                     trace::sequence;  // the snapshot is then irrelevant
  if (status == 'T' && !fails && begins_without_snapshot(text)) return;
  discard();
}

// While no response is outstanding. In a failed transaction it would be refused, as the client's statement is.
void SequenceValues::discard() {
  if (server_.transaction.status() == 'E') discards_ = true;  // as one that has failed
  if (server_.transaction.status() == 'E' || server_.pass != 0 || server_.requests.skipping()) return;
  foreign_ = drawn_ = server_.own_unnamed = false;
  insert_hidden_query(server_, "DISCARD SEQUENCES");
}

}  // namespace pgdba::pool
