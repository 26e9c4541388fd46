// EXECUTE, PREPARE and DEALLOCATE commands that name a statement which the client prepared through the protocol.
#include <algorithm>

#include "pool/connection/internal_requests.h"
#include "pool/prepared/statement_messages.h"
#include "pool/prepared/statement_relay.h"

namespace pgdba::pool {

namespace {

constexpr size_t kLongestIdentifier = 63;

}  // namespace

// "DEALLOCATE name" names a statement that is called otherwise on the server, and may not be there at all: it is
// carried out on an empty one. Gives the text to send; empty: as it is.
std::string_view StatementRelay::deallocate(std::string_view sql) {
  static const std::string text = "DEALLOCATE \"" + std::string(kNobody.data(), kServerNameSize) + '"';
  std::string name = names_->named_ ? deallocated_name(sql) : std::string();
  if (name.empty() || names_->named_->find(name) == nullptr) return {};
  server_.hold_until_answered();
  deallocated_ = std::move(name);
  append_named(batch(), wire::frontend::close, "S", kNobody, 0);
  server_.requests.push({Request::close, Show::hide, {}, {}});
  append_named(batch(), wire::frontend::parse, "", kNobody, 3);
  batch().own(std::string_view("\0\0\0", 3));  // no text, no types
  server_.requests.push({Request::parse, Show::hide, {}, {}});
  return text;
}

// SQL names statements that the client has prepared through the protocol. They are prepared under those names, and from
// then on PostgreSQL manages them as it does those of PREPARE, which pin the client. True: a Parse has been sent.
bool StatementRelay::hand_over_statements(const Traces& traces) {
  if (server_.transaction.failed() || server_.requests.skipping()) return false;
  bool sent = false;
  for (const std::string& name : traces.statements) {
    const StatementRef* found = names_->find(name);
    std::vector<std::string>& names = names_->server_names_;
    if ((found != nullptr || (traces.kinds & trace::prepared) != 0) && std::ranges::count(names, name) == 0)
      names.push_back(name);
    if (found == nullptr) continue;
    const StatementRef statement = *found;
    name_changes(name);
    names_->named_->remove(name);
    prepare_again(statement, name);
    if ((traces.kinds & trace::deallocates) == 0 && name.size() <= kLongestIdentifier) describe_hidden(name);
    session().add_prepared_traces(statement->traces);
    state_.add(trace::prepared);
    server_.flush();
    // It can be an EXECUTE itself, also of a statement that is prepared later.
    Traces nested = statement->traces;
    nested.kinds |= trace::prepared;
    hand_over_statements(nested);
    sent = true;
  }
  return sent;
}

// After an error in one of those Parses the server would skip the Query, so the Query waits for them. `taken`: a Sync
// has replaced it, and the client receives that error as its result.
Step StatementRelay::query_names_statements(const Traces& traces) {
  const bool waited = std::exchange(query_waits_, false);
  if (std::exchange(query_failed_, false)) {
    insert_sync(server_);
    return Step::taken;
  }
  if (!hand_over_statements(traces)) {
    // From version 18 on, an internal Execute opens an implicit transaction block, which a Query would leave open.
    if (waited && server_.hidden_rows && server_.requests.empty() && !server_.requests.skipping()) {
      batch().own(std::string_view("S\0\0\0\4", 5));
      ++server_.hidden_queries;
    }
    if ((traces.kinds & trace::releases) != 0) server_.hold_until_answered();
    return Step::passed;
  }
  query_waits_ = true;
  return wait_for_description();
}

}  // namespace pgdba::pool
