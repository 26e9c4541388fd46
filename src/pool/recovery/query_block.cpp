// Runs an autocommit Query in a transaction block of the pooler, so that its results arrive before it commits.
//
// Invariant: the client receives what the Query alone would have produced. Its last CommandComplete follows the commit,
// and an error during the commit replaces it. ParameterStatus reports only the changes that outlast the transaction.
#include <algorithm>
#include <utility>

#include "base/text.h"
#include "pool/recovery/commit_guard.h"
#include "wire/pg_build.h"

namespace pgdba::pool {

namespace {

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

// The Query that follows would destroy the unnamed statement anyway.
void append_unnamed(Backend& server, std::string& messages, std::string_view sql) {
  wire::append_parse(messages, "", sql, {});
  server.requests.push({Request::parse, Show::hide, {}, {}});
  wire::append_bind(messages, "", "", {});
  server.requests.push_hidden(Request::bind);
  wire::append_execute(messages, "");
  server.requests.push_hidden(Request::execute);
  server.hidden_rows = true;
}

}  // namespace

// PostgreSQL would count the pooler's round trip, and the time in which a slow client reads the end of a result.
// Without results a limit remains, so that the locks are released if the pooler vanishes. Empty: the session's value
// applies.
std::string_view CommitGuard::idle_timeout_for(std::string_view text, bool plain_write) const {
  const std::string* own = find_setting(client().parameters->own, "idle_in_transaction_session_timeout");
  const std::string& timeout = own != nullptr ? *own : pool().idle_timeout;
  if (timeout == "0" || mentions(text, "idle_in_transaction") || mentions(text, "pg_settings")) return {};
  if (!plain_write || client().backlog || mentions(text, "returning") || has_several_statements(text)) return "0";
  return !timeout.empty() && is_brief(timeout) ? "10000" : "";
}

void CommitGuard::defer_query(std::string_view sql) {
  wire::append_query(current_.deferred, sql);
  server_.requests.push(Request::query);
}

void CommitGuard::open_block(MessageCursor& cursor, Effect effect) {
  const bool writes = effect.access == Access::write;
  std::string messages;
  append_unnamed(server_, messages, "BEGIN");
  if (const std::string_view timeout = idle_timeout_for(cursor.body(), writes); !timeout.empty())
    append_unnamed(server_, messages, std::string(kSetIdleTimeout).append(timeout));
  if (writes) append_unnamed(server_, messages, kAssignId);
  batch().pass_before(cursor);
  batch().own(messages);
  if (!writes && !effect.copies) defer_query(id_query());
  current_.id_checked = false;
  current_.block_step = BlockStep::statement;
  current_.barrier = Barrier::closed;
  current_.query_prefixed = current_.complex = true;
  current_.withholds = recovery() == nullptr && !effect.copies;
  current_.last_tag.clear();
}

void CommitGuard::send_deferred() {
  if (client().pass != 0) return;
  server_.send(current_.deferred);
  current_.deferred.clear();
}

void CommitGuard::send_tag(MessageCursor& cursor) {
  if (current_.last_tag.empty()) return;
  batch().pass_before(cursor);
  batch().own(current_.last_tag);
  current_.last_tag.clear();
  if (batch().full()) send_batch();
}

Step CommitGuard::block_response(MessageCursor& cursor, bool& completes_command) {
  const char type = *cursor.at;
  const BlockStep step = current_.block_step;
  if (server_.requests.hides_next() || type == wire::backend::parameter_status) return Step::passed;
  const bool is_tag = type == wire::backend::command_complete && cursor.size <= Batch::kMaxOwn;
  if (step == BlockStep::statement && !is_tag && type != wire::backend::ready_for_query) {
    send_tag(cursor);
    return Step::passed;
  }
  if (!cursor.whole()) return Step::incomplete;
  if (type == wire::backend::ready_for_query) return block_ready(cursor);
  if (type == wire::backend::error_response) {
    const auto fields = wire::parse_error_response(cursor.body());
    if (!fields || fields->severity != "ERROR") return Step::passed;
    current_.last_tag.clear();
    return current_.batch_failed ? Step::taken : Step::passed;
  }
  if (step == BlockStep::id) {
    if (type == wire::backend::data_row) current_.id_checked = read_id(cursor.body());
    return stops_write(cursor) ? Step::lost : Step::taken;
  }
  if (!is_tag) return Step::passed;
  send_tag(cursor);
  if (step == BlockStep::end) {
    current_.commit = CommitState::ended;
    return Step::taken;
  }
  completes_command = true;
  server_.copying = false;
  current_.last_tag = cursor.seen();
  return Step::taken;
}

Step CommitGuard::block_ready(MessageCursor& cursor) {
  if (cursor.body() != "T" && cursor.body() != "E") {
    current_.block_step = BlockStep::none;
    return Step::passed;
  }
  server_.requests.ready();
  current_.block_step = BlockStep::id;
  if (!server_.requests.empty()) return Step::taken;
  bool commits = cursor.body() == "T";
  if (commits && current_.id == 0 && !current_.id_checked) {
    defer_query(id_query());
  } else {
    if (commits && recovery() != nullptr) {
      send_before(cursor);
      if (!recovery()->verified()) {  // the first run of a read may have delivered its tag
        send_tag(cursor);
        send_batch();
      }
      commits = recovery()->allows_commit();
    }
    if (commits) current_.commit = CommitState::sent;
    current_.block_step = BlockStep::end;
    defer_query(commits ? "COMMIT" : "ROLLBACK");
  }
  send_deferred();
  return Step::taken;
}

}  // namespace pgdba::pool
