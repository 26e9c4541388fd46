#include "pool/recovery/query_block.h"

#include <algorithm>
#include <utility>

#include "base/text.h"
#include "pool/recovery/commit_guard.h"
#include "pool/recovery/recovery.h"
#include "pool/relay/batch.h"
#include "pool/relay/output.h"
#include "pool/relay/response_relay.h"
#include "wire/pg_build.h"

namespace pgdba::pool {

namespace {

void defer_query(Server& server, std::string_view sql) {
  wire::append_query(server.guard.deferred, sql);
  server.requests.push(Request::query);
}

bool mentions(std::string_view text, std::string_view word) {
  return !std::ranges::search(text, word, {}, sql::to_lower).empty();
}

bool has_several_statements(std::string_view body) {
  return body.find(';') < body.find_last_not_of(std::string_view("; \n\r\t\0", 6));
}

// Less than ten seconds, in PostgreSQL's units.
bool is_brief(std::string_view timeout) {
  const size_t digits = std::min(timeout.find_first_not_of("0123456789"), timeout.size());
  const std::string_view unit = trim(timeout.substr(digits));
  return unit == "s" ? digits <= 1 : (unit.empty() || unit == "ms") ? digits <= 4 : unit == "us" || unit[0] == '.';
}

// PostgreSQL would count the pooler's round trip, and the time in which a slow client reads the end of a result.
// Without results a limit remains, so that the locks are released if the pooler vanishes. Empty: the session's value
// applies.
std::string_view idle_timeout_for(const Client& client, std::string_view text, bool plain_write) {
  const std::string* own = find_setting(client.session.parameters->own, "idle_in_transaction_session_timeout");
  const std::string& timeout = own != nullptr ? *own : client.pool->idle_timeout;
  if (timeout == "0" || mentions(text, "idle_in_transaction") || mentions(text, "pg_settings")) return {};
  if (!plain_write || client.backlog || mentions(text, "returning") || has_several_statements(text)) return "0";
  return !timeout.empty() && is_brief(timeout) ? "10000" : "";
}

// The Query that follows would destroy the unnamed statement anyway.
void append_unnamed(Server& server, std::string& messages, std::string_view sql) {
  wire::append_parse(messages, "", sql, {});
  server.requests.push({Request::parse, Show::hide, {}, {}});
  wire::append_bind(messages, "", "", {});
  server.requests.push_hidden(Request::bind);
  wire::append_execute(messages, "");
  server.requests.push_hidden(Request::execute);
  server.naming.hidden_rows = true;
}

}  // namespace

void QueryBlock::open(Client& client, MessageCursor& cursor, Effect effect) {
  Server& server = *client.server;
  GuardedTransaction& guard = server.guard;
  const bool writes = effect.access == Access::write;
  std::string messages;
  append_unnamed(server, messages, "BEGIN");
  if (const std::string_view timeout = idle_timeout_for(client, cursor.body(), writes); !timeout.empty())
    append_unnamed(server, messages, std::string(kSetIdleTimeout).append(timeout));
  if (writes) append_unnamed(server, messages, kAssignId);
  use<Batch>().pass_before(cursor);
  use<Batch>().own(messages);
  if (!writes && !effect.copies) defer_query(server, CommitGuard::id_query(server));
  guard.id_checked = false;
  guard.block_step = BlockStep::statement;
  guard.barrier = Barrier::closed;
  guard.query_prefixed = guard.complex = true;
  guard.withholds = !client.recovery && !effect.copies;
  guard.last_tag.clear();
}

void QueryBlock::send_deferred(Server& server) {
  if (server.client->pass != 0) return;
  send(server, server.guard.deferred);
  server.guard.deferred.clear();
}

void QueryBlock::send_tag(Server& server, MessageCursor& cursor) {
  if (server.guard.last_tag.empty()) return;
  use<Batch>().pass_before(cursor);
  use<Batch>().own(server.guard.last_tag);
  server.guard.last_tag.clear();
  if (use<Batch>().full()) use<RelayOutput>().send_batch(*server.client);
}

Step QueryBlock::response(Server& server, MessageCursor& cursor) {
  GuardedTransaction& guard = server.guard;
  const char type = *cursor.at;
  const BlockStep step = guard.block_step;
  const bool is_report = type == wire::backend::error_response || type == wire::backend::notice_response;
  if (is_report && use<ResponseRelay>().ends_server(server, cursor)) return Step::lost;
  if (server.requests.hides_next() || type == wire::backend::parameter_status) return Step::passed;
  const bool is_tag = type == wire::backend::command_complete && cursor.size <= Batch::kMaxOwn;
  if (step == BlockStep::statement && !is_tag && type != wire::backend::ready_for_query) {
    send_tag(server, cursor);
    return Step::passed;
  }
  if (!cursor.whole()) return Step::incomplete;
  if (type == wire::backend::ready_for_query) return ready(server, cursor);
  if (type == wire::backend::error_response) {
    const auto fields = wire::parse_error_response(cursor.body());
    if (!fields || fields->severity != "ERROR") return Step::passed;
    guard.last_tag.clear();
    return guard.batch_failed ? Step::taken : Step::passed;
  }
  if (step == BlockStep::id) {
    if (type == wire::backend::data_row) guard.id_checked = CommitGuard::read_id(server, cursor.body());
    return use<CommitGuard>().stops_write(server, cursor) ? Step::lost : Step::taken;
  }
  if (!is_tag) return Step::passed;
  send_tag(server, cursor);
  if (step == BlockStep::end) {
    guard.commit = CommitState::ended;
    return Step::taken;
  }
  use<ResponseRelay>().on_complete_tag(server, cursor.body());
  server.copying = false;
  guard.last_tag = cursor.seen();
  return Step::taken;
}

Step QueryBlock::ready(Server& server, MessageCursor& cursor) {
  GuardedTransaction& guard = server.guard;
  Client& client = *server.client;
  if (cursor.body() != "T" && cursor.body() != "E") {
    guard.block_step = BlockStep::none;
    return Step::passed;
  }
  server.requests.ready();
  guard.block_step = BlockStep::id;
  if (!server.requests.empty()) return Step::taken;
  bool commits = cursor.body() == "T";
  if (commits && guard.id == 0 && !guard.id_checked) {
    defer_query(server, CommitGuard::id_query(server));
  } else {
    if (commits && client.recovery) {
      use<Batch>().pass_before(cursor);
      use<RelayOutput>().send_batch(client);
      if (!client.recovery->verified()) {  // the first run of a read may have delivered its tag
        send_tag(server, cursor);
        use<RelayOutput>().send_batch(client);
      }
      commits = client.recovery->allows_commit();
    }
    if (commits) guard.commit = CommitState::sent;
    guard.block_step = BlockStep::end;
    defer_query(server, commits ? "COMMIT" : "ROLLBACK");
  }
  send_deferred(server);
  return Step::taken;
}

}  // namespace pgdba::pool
