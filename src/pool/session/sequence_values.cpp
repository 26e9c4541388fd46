#include "pool/session/sequence_values.h"

#include <algorithm>

#include "pool/catalog/function_calls.h"
#include "pool/relay/internal_requests.h"
#include "pool/sql/classifier.h"

namespace pgdba::pool {

void SequenceValues::note_call(Client& client) const {
  constexpr size_t kMostDraws = 256;
  std::vector<uint32_t>& draws = client.pool->followed_draws;
  if (client.session.draw != 0 && draws.size() < kMostDraws && std::ranges::count(draws, client.session.draw) == 0)
    draws.push_back(client.session.draw);
  client.session.asks_sequences = true;
}

// A function whose definition has not been read yet may call them too.
bool SequenceValues::may_read(Client& client, const Traces& traces) const {
  const bool calls = !traces.functions.empty() && client.session.tracking != Tracking::text;
  const std::optional<uint32_t> called =
      calls ? use<FunctionCalls>().current_kinds(*client.server, traces.functions) : 0;
  if (((traces.kinds | called.value_or(0)) & trace::sequence) != 0) {
    note_call(client);
    return true;
  }
  return client.server->left.drawn && !called;
}

// Who asks for the last value of a sequence hears that nothing is known, instead of what another client's INSERT has
// got. This goes first, also in front of what is prepared for the statement. For a Parse or a Bind.
void SequenceValues::discard_before(Server& server, const Traces& traces) {
  if (!may_read(*server.client, traces)) return;
  Requests& requests = server.requests;
  if (!server.left.stranger || requests.skipping()) return;
  if (requests.clean() && (!server.naming.own_unnamed || server.transaction.status() == 'E')) return discard(server);
  // A Query would end what the client has begun, and its unnamed statement.
  std::string messages;
  InternalRequests::open_portal(server, messages, "DISCARD SEQUENCES");
  InternalRequests::execute_portal(server, messages, 0);
  use<InternalRequests>().send(server, messages);
  server.left.stranger = false;
  server.ours.discards = true;
}

// The discard is omitted where it could commit the client's implicit transaction or take its snapshot too early.
void SequenceValues::discard_before_query(Server& server, std::string_view text, const Traces& traces) {
  const char status = server.transaction.status();
  if (status != 'E' && server.requests.unsynced_portal()) return;
  const bool fails = (traces.kinds & (trace::sequence | trace::draws | trace::writes | trace::function)) ==
                     trace::sequence;  // the snapshot is then irrelevant
  if (status == 'T' && !fails && begins_without_snapshot(text)) return;
  discard(server);
}

// While no response is outstanding. In a failed transaction it would be refused, as the client's statement is.
void SequenceValues::discard(Server& server) {
  if (server.transaction.status() == 'E') server.ours.discards = true;  // as one that has failed
  if (server.transaction.status() == 'E' || server.pass != 0 || server.requests.skipping()) return;
  server.left.stranger = server.left.drawn = server.naming.own_unnamed = false;
  use<InternalRequests>().append_hidden_query(server, "DISCARD SEQUENCES");
}

}  // namespace pgdba::pool
