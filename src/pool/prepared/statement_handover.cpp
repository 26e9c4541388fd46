// EXECUTE, PREPARE and DEALLOCATE commands that name a statement which the client prepared through the protocol.
#include <algorithm>

#include "pool/prepared/statement_messages.h"
#include "pool/prepared/statement_relay.h"
#include "pool/recovery/commit_guard.h"
#include "pool/relay/internal_requests.h"
#include "pool/relay/output.h"
#include "pool/relay/relay_text.h"
#include "pool/relay/request_relay.h"

namespace pgdba::pool {

namespace {

constexpr size_t kLongestIdentifier = 63;

}  // namespace

// "DEALLOCATE name" names a statement that is called otherwise on the server, and may not be there at all: it is
// carried out on an empty one. Gives the text to send; empty: as it is.
std::string_view StatementRelay::deallocate(Client& client, std::string_view sql) {
  static const std::string text = "DEALLOCATE \"" + std::string(kNobody.data(), kServerNameSize) + '"';
  std::string name = client.session.statements ? deallocated_name(sql) : std::string();
  if (name.empty() || client.session.statements->find(name) == nullptr) return {};
  Server& server = *client.server;
  server.naming.forgets = true;
  server.naming.deallocated = std::move(name);
  append_named(use<Batch>(), wire::frontend::close, "S", kNobody, 0);
  server.requests.push({Request::close, Show::hide, {}, {}});
  append_named(use<Batch>(), wire::frontend::parse, "", kNobody, 3);
  use<Batch>().own(std::string_view("\0\0\0", 3));  // no text, no types
  server.requests.push({Request::parse, Show::hide, {}, {}});
  return text;
}

// SQL names statements that the client has prepared through the protocol. They are prepared under those names, and from
// then on PostgreSQL manages them as it does those of PREPARE, which pin the client. True: a Parse has been sent.
bool StatementRelay::hand_over_statements(Client& client, const Traces& traces) {
  Server& server = *client.server;
  if (server.transaction.failed() || server.requests.skipping()) return false;
  bool sent = false;
  for (const std::string& name : traces.statements) {
    const StatementRef* found = client.session.statements ? client.session.statements->find(name) : nullptr;
    std::vector<std::string>& names = client.session.server_names;
    if ((found != nullptr || (traces.kinds & trace::prepared) != 0) && std::ranges::count(names, name) == 0)
      names.push_back(name);
    if (found == nullptr) continue;
    const StatementRef statement = *found;
    CommitGuard::name_changes(client, name);
    client.session.statements->remove(name);
    prepare_again(server, statement, name);
    if ((traces.kinds & trace::deallocates) == 0 && name.size() <= kLongestIdentifier) describe_hidden(server, name);
    if (!client.session.prepared_traces) client.session.prepared_traces = std::make_unique<Traces>();
    client.session.prepared_traces->add(statement->traces);
    server.left.traces.kinds |= trace::prepared;
    use<RelayOutput>().flush_to_server(server);
    // It can be an EXECUTE itself, also of a statement that is prepared later.
    Traces nested = statement->traces;
    nested.kinds |= trace::prepared;
    hand_over_statements(client, nested);
    sent = true;
  }
  return sent;
}

// After an error in one of those Parses the server would skip the Query, so the Query waits for them. `taken`: a Sync
// has replaced it, and the client receives that error as its result.
Step StatementRelay::query_names_statements(Client& client, const Traces& traces) {
  Server& server = *client.server;
  // Whether a Parse can succeed depends on the state in which the earlier requests leave the transaction.
  const auto is_protocol_statement = [&](const std::string& name) {
    return client.session.statements && client.session.statements->find(name) != nullptr;
  };
  if (!server.requests.empty() && std::ranges::any_of(traces.statements, is_protocol_statement))
    server.naming.forgets = true;
  if (names_in_doubt(server) && use<RequestRelay>().waits_for_names(client)) return Step::incomplete;
  const bool waited = std::exchange(server.naming.query_waits, false);
  if (std::exchange(server.naming.query_failed, false)) {
    use<InternalRequests>().append_sync(server);
    server.guard.lose_track();
    return Step::taken;
  }
  if (!hand_over_statements(client, traces)) {
    // From version 18 on, an internal Execute opens an implicit transaction block, which a Query would leave open.
    if (waited && server.naming.hidden_rows && server.requests.empty() && !server.requests.skipping()) {
      use<Batch>().own(std::string_view("S\0\0\0\4", 5));
      ++server.ours.hidden;
    }
    server.naming.forgets = server.naming.forgets || (traces.kinds & trace::releases) != 0;
    return Step::passed;
  }
  server.naming.query_waits = true;
  return wait_for_description(server);
}

}  // namespace pgdba::pool
