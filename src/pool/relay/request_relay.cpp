#include "pool/relay/request_relay.h"

#include <algorithm>
#include <utility>

#include "base/text.h"
#include "pool/closer.h"
#include "pool/prepared/statement_relay.h"
#include "pool/recovery/commit_guard.h"
#include "pool/recovery/journal.h"
#include "pool/recovery/query_block.h"
#include "pool/relay/backend_signals.h"
#include "pool/relay/batch.h"
#include "pool/relay/internal_requests.h"
#include "pool/relay/output.h"
#include "pool/relay/relay_text.h"
#include "pool/servers/routing.h"
#include "pool/session/sequence_values.h"
#include "pool/session/session_reset.h"
#include "pool/session/session_tracker.h"
#include "pool/session/startup_resets.h"
#include "wire/pg_build.h"
#include "wire/pg_frame.h"
#include "wire/pg_parse.h"

namespace pgdba::pool {

namespace {

// An incomplete Query may contain anything.
Ending ending_of_query(std::string_view message, bool cut) { return cut ? Ending::commit : ending_of(message.substr(wire::kHeadSize)); }

// Whether this Query may deallocate prepared statements. At least kSeenOfQuery bytes are required.
constexpr size_t kSeenOfQuery = 32;
bool forgets_statements(std::string_view message) {
  size_t at = wire::kHeadSize;
  while (at < message.size() && (message[at] == ' ' || message[at] == '\n' || message[at] == '\t' || message[at] == '\r')) ++at;
  if (at == message.size() || (message[at] | 0x20) != 'd') return false;
  return iequals(message.substr(at, 7), "discard") || iequals(message.substr(at, 10), "deallocate");
}

constexpr size_t kFunctionCallHead = wire::kHeadSize + 4;
bool calls_user_function(std::string_view message) {
  constexpr uint32_t kFirstUserOid = 16384;
  return message.size() >= kFunctionCallHead && wire::load_u32(message.data() + wire::kHeadSize) >= kFirstUserOid;
}

// Whether this Parse, Bind, Describe or Close refers to a named statement. An incomplete one may.
bool names_statement(char type, std::string_view message) {
  std::string_view body = message.substr(wire::kHeadSize);
  size_t before = 0;
  if (type == wire::frontend::bind) before = std::min(body.find('\0'), body.size() - 1) + 1;
  else if (type != wire::frontend::parse) before = 1;
  if (before == 1 && type != wire::frontend::bind && !body.empty() && body[0] != 'S') return false;
  return body.size() <= before || body[before] != 0;
}

// Autocommit reads are recorded inline, without a call of CommitGuard.
bool only_reads(const Server& server) { return !server.guard.complex && server.left.traces.kinds == 0; }

}  // namespace

bool RequestRelay::waits_for_names(Client& client) {
  Server& server = *client.server;
  if (server.naming.forgets && !server.naming.looks && !server.naming.stalled && server.requests.needs_flush()) use<InternalRequests>().append_flush();
  use<RelayOutput>().flush_to_server(server);
  use<RelayOutput>().emit_fakes(client);  // these are answered
  server.naming.stalled = names_in_doubt(server);
  if (server.naming.stalled) want_input(client, false);
  return server.naming.stalled;
}

// No earlier request is outstanding. False: the session waits while the primary moves.
[[gnu::always_inline]] inline bool RequestRelay::begin_requests(Client& client, const MessageCursor& cursor, bool starts_here) {
  Server& server = *client.server;
  server.transaction.requests_begin(server.requests.unsynced());
  const bool continues = std::exchange(server.guard.waiting, false) && server.guard.commit != CommitState::ended;
  use<CommitGuard>().requests_begin(client, server, now());
  if (continues) [[unlikely]] return true;
  if ((client.session_mode || client.session.pins != 0) && starts_here && use<Routing>().session_waits(client, {cursor.at, cursor.have()})) return false;
  client.request_at = now();
  if (server.transaction.status() == 'I') client.transaction_at = now();
  if (server.reset.due) use<SessionReset>().send_pipeline(server);
  if (!server.ours.preface.empty() && server.ours.hidden == 0) [[unlikely]] {
    use<Batch>().pass(server.ours.preface);
    ++server.ours.hidden;
  }
  // A client that may call lastval() starts without another client's values: no text shows whether an INSERT uses a sequence.
  if (server.left.stranger && client.session.asks_sequences) [[unlikely]] {
    if (starts_here && client.pass == 0 && server.requests.clean()) use<SequenceValues>().discard(server);
  }
  return true;
}

void RequestRelay::flush_and_close(Client& client, const MessageCursor& cursor, const CloseReason& reason) {
  use<Batch>().pass(cursor.run, cursor.at);
  use<RelayOutput>().flush_to_server(*client.server);
  use<RelayOutput>().emit_fakes(client);
  client.close(reason);
}

[[gnu::always_inline]] inline Step RequestRelay::take_query(Client& client, MessageCursor& cursor) {
  Server& server = *client.server;
  const bool tracked = client.session.tracking != Tracking::off, whole = cursor.whole();
  if (!whole && ((client.rewrite && cursor.have() < kSeenOfQuery) || (tracked && cursor.size <= kCollectText))) return Step::incomplete;
  if (settings_.disable_pqexec) {
    flush_and_close(client, cursor, {.text = "PQexec disallowed"});
    return Step::lost;
  }
  const std::string_view message = cursor.seen(), text = text_of(message);
  Step step = Step::passed;
  if (client.session.unnamed && !server.requests.skipping()) client.session.unnamed.reset();  // a Query ends it
  if (client.rewrite && forgets_statements(message)) {
    use<Batch>().pass_before(cursor);
    if (names_in_doubt(server) && waits_for_names(client)) return Step::incomplete;
    server.naming.forgets = true;
    if (const std::string_view other = whole ? use<StatementRelay>().deallocate(client, text) : ""; !other.empty()) {
      use<InternalRequests>().append_query(other);
      step = Step::taken;
    }
  }
  if (tracked && (!whole || may_leave_traces(text))) [[unlikely]] {
    use<Batch>().pass_before(cursor);
    return take_traced_query(client, cursor, step);
  }
  if (server.guard.active()) {
    if (only_reads(server) && !server.requests.unsynced() && begins_with_select(text)) {
      server.guard.access = Access::read;
      server.guard.commit = CommitState::sent;
    } else if (const Step guarded = use<CommitGuard>().query(client, cursor, text, step == Step::taken); guarded != Step::passed) {
      return guarded;
    }
  }
  note_use(server, text);
  note_text(server, text);
  server.requests.push(Request::query);
  if (!server.transaction.may_commit()) server.transaction.statement(ending_of_query(message, !whole));
  return step;
}

// A Query that may change the session. `step` is `taken` if another Query has already replaced it.
Step RequestRelay::take_traced_query(Client& client, MessageCursor& cursor, Step step) {
  Server& server = *client.server;
  const bool whole = cursor.whole();
  const std::string_view text = text_of(cursor.seen());
  Traces traces = traces_of(text, !whole, quoting_of(parameters_, server));
  if (whole && (use<SessionTracker>().refuses(client, traces) || use<StartupResets>().refuses(client, text, traces))) {
    use<InternalRequests>().append_query("statement refused by the pooler");  // PostgreSQL's syntax error also aborts the transaction
    server.requests.push(Request::query, Show::refused);
    server.guard.lose_track();
    return Step::taken;
  }
  if (client.rewrite && step == Step::passed && whole && !traces.statements.empty()) {
    if (const Step names = use<StatementRelay>().query_names_statements(client, traces); names != Step::passed) return names;
  }
  if (!use<StartupResets>().ready_for_query(client, traces)) return Step::incomplete;
  const bool signals = whole && (traces.kinds & trace::signals) != 0;
  const auto translated = signals ? use<BackendSignals>().translate(client, text, {}) : std::nullopt;
  const bool changed = translated && translated->text != text;
  const std::vector<Reset> resets = changed ? std::vector<Reset>() : std::exchange(traces.resets, {});
  if ((signals && !translated) || !suspect_query(client, text, std::move(traces))) return Step::incomplete;
  if (server.guard.active()) {
    if (const Step guarded = use<CommitGuard>().query(client, cursor, text, step == Step::taken); guarded != Step::passed) return guarded;
  }
  note_use(server, text);
  note_text(server, text);
  if (!server.transaction.may_commit()) server.transaction.statement(ending_of_query(cursor.seen(), !whole));
  if (use<StartupResets>().send_query(client, text, resets)) return Step::taken;
  server.requests.push(Request::query);
  if (!changed) return step;
  std::string query;
  wire::append_query(query, translated->text);
  use<InternalRequests>().send(server, query);
  return Step::taken;
}

[[gnu::always_inline]] inline Step RequestRelay::take_execute(Client& client, MessageCursor& cursor) {
  Server& server = *client.server;
  if (GuardedTransaction& guard = server.guard; guard.active()) {
    if (only_reads(server) && cursor.body().starts_with('\0') && guard.portals.of({}) == kRead) {
      guard.access = Access::read;
      guard.unanswered = true;
    } else if (const Step guarded = use<CommitGuard>().execute(client, cursor); guarded != Step::passed) {
      return guarded;
    }
  }
  if (!server.ours.portal_resets.empty()) [[unlikely]] return use<StartupResets>().execute(client, cursor);
  server.requests.push(Request::execute);
  server.transaction.execute(cursor.seen());
  return Step::passed;
}

[[gnu::always_inline]] inline Step RequestRelay::take_sync(Client& client, MessageCursor& cursor) {
  Server& server = *client.server;
  if (GuardedTransaction& guard = server.guard; guard.active()) {
    if (!guard.complex && guard.barrier == Barrier::open && guard.journal.complete()) {
      guard.commit = CommitState::sent;
      guard.parsed_unnamed = false;
    } else if (use<CommitGuard>().sync(client, cursor) == Step::incomplete) {
      return Step::incomplete;
    }
  }
  server.requests.push(Request::sync);
  server.naming.fresh_unnamed = false;
  return Step::passed;
}

// Step::lost: the client has been closed.
[[gnu::always_inline]] inline Step RequestRelay::take_request(Client& client, MessageCursor& cursor) {
  Server& server = *client.server;
  Requests& requests = server.requests;
  if (server.guard.barrier == Barrier::closed && use<CommitGuard>().stops_at_barrier(client, cursor)) [[unlikely]] return Step::incomplete;
  switch (*cursor.at) {
    case wire::frontend::query: return take_query(client, cursor);
    case wire::frontend::sync: return take_sync(client, cursor);
    case wire::frontend::function_call:
      if (cursor.have() < kFunctionCallHead && !cursor.whole()) return Step::incomplete;
      if (client.session.tracking != Tracking::off && calls_user_function(cursor.seen())) server.left.traces.kinds |= trace::anything;
      if (server.guard.active() && use<CommitGuard>().function_call(client, cursor) == Step::incomplete) return Step::incomplete;
      requests.push(Request::function_call);
      if (!server.transaction.may_commit()) server.transaction.statement(Ending::none);
      return Step::passed;
    case wire::frontend::execute: return take_execute(client, cursor);
    case wire::frontend::copy_done:
    case wire::frontend::copy_fail: requests.copy_ended_by_client(); return Step::passed;
    case wire::frontend::bind:
    case wire::frontend::parse:
    case wire::frontend::describe:
    case wire::frontend::close:
      if (client.rewrite || client.session.tracking != Tracking::off) return rewrite_named(client, cursor);
      pass_named(client, cursor);
      return Step::passed;
    case wire::frontend::terminate: flush_and_close(client, cursor, {}); return Step::lost;
    default: return Step::passed;  // Flush, CopyData
  }
}

size_t RequestRelay::forward(Client& client, std::string_view in) {
  MessageCursor cursor{in.data(), in.data(), in.data() + in.size(), 0};
  if (client.pass != 0) {
    const size_t more = std::min<size_t>(client.pass, in.size());
    client.pass -= static_cast<uint32_t>(more);
    cursor.at += more;
  }
  if (client.server->requests.empty() && !begin_requests(client, cursor, cursor.at == in.data())) return 0;
  if (client.server->ours.restoring) [[unlikely]] {  // that query may have to be repeated
    client.server->naming.forgets = true;
    if (waits_for_names(client)) return 0;
  }
  while (cursor.have() >= wire::kHeadSize) {
    const uint32_t length = wire::load_u32(cursor.at + 1);
    if (length < wire::kMinLength || length > settings_.max_packet_size || !wire::is_frontend_type(*cursor.at)) {
      flush_and_close(client, cursor, {.text = "unknown pkt"});
      return in.size();
    }
    cursor.size = size_t{length} + 1;
    if (client.server->reset.holds_input && use<SessionReset>().holds(client, *cursor.at)) [[unlikely]] break;
    const Step step = take_request(client, cursor);
    if (step == Step::lost) return in.size();
    if (step == Step::incomplete) break;
    if (ResetState& reset = client.server->reset; reset.pipeline.pending() && ends_batch(*cursor.at)) reset.holds_input = true;
    const size_t taken = cursor.seen().size();
    client.pass = static_cast<uint32_t>(cursor.size - taken);
    cursor.at += taken;
    if (step == Step::taken) cursor.run = cursor.at;
    if (use<Batch>().full()) {
      use<Batch>().pass(cursor.run, cursor.at);
      cursor.run = cursor.at;
      use<RelayOutput>().flush_to_server(*client.server);
    }
  }
  use<Batch>().pass(cursor.run, cursor.at);
  use<RelayOutput>().flush_to_server(*client.server);
  const auto done = static_cast<size_t>(cursor.at - in.data());
  if (client.server->reset.pipeline.pending()) SessionReset::note_requests(*client.server, {in.data(), done});
  if (GuardedTransaction& guard = client.server->guard; guard.active()) {
    guard.journal.add({in.data(), done}, settings_.transaction_recovery_size);
    if (!guard.deferred.empty()) [[unlikely]] use<QueryBlock>().send_deferred(*client.server);
  }
  if (client.server->requests.fake_is_due()) use<RelayOutput>().emit_fakes(client);
  return done;
}

// False: an internal Query has to precede it, and waits for the outstanding responses.
bool RequestRelay::suspect_query(Client& client, std::string_view text, Traces traces) {
  Server& server = *client.server;
  if (use<SequenceValues>().may_read(client, traces)) {
    if (server.left.stranger && !server.requests.empty()) {
      use<InternalRequests>().append_flush();
      server.naming.forgets = true;
      if (waits_for_names(client)) return false;
    }
    if (server.left.stranger) use<SequenceValues>().discard_before_query(server, text, traces);
  }
  const bool calls = (traces.kinds & (trace::function | trace::settings)) == trace::function && client.session.tracking != Tracking::text;
  const std::optional<References> references = calls ? references_of(text, quoting_of(parameters_, server)) : std::nullopt;
  use<SessionTracker>().suspect(client, std::move(traces), references ? &*references : nullptr);
  return true;
}

// Bind, Parse, Describe and Close of a client whose statement names are not translated.
void RequestRelay::pass_named(Client& client, MessageCursor& cursor) {
  Server& server = *client.server;
  const std::string_view message = cursor.seen();
  switch (*cursor.at) {
    case wire::frontend::bind:
      server.transaction.bind(message);
      server.requests.push(Request::bind);
      return;
    case wire::frontend::parse:
      use<Batch>().pass_before(cursor);
      use<StatementRelay>().pass_parse(client, message, cursor.size);
      return;
    case wire::frontend::describe: server.requests.push(Request::describe); return;
    default: server.requests.push({Request::close, Show::forward, {}, {}});
  }
}

// The same with translated names. The name must be complete, and so must a Parse, whose text is kept.
Step RequestRelay::rewrite_named(Client& client, MessageCursor& cursor) {
  Server& server = *client.server;
  const std::string_view message = cursor.seen();
  const char type = *cursor.at;
  use<Batch>().pass_before(cursor);
  // The message is read again when the names are known.
  if (names_in_doubt(server) && (server.naming.looks || names_statement(type, message)) && waits_for_names(client)) return Step::incomplete;
  server.naming.stalled = false;
  Step step = Step::incomplete;
  if (type == wire::frontend::bind) {
    step = use<StatementRelay>().rewrite_bind(client, message, cursor.size);
  } else if (type == wire::frontend::parse) {
    const bool unnamed = message.size() > wire::kHeadSize && message[wire::kHeadSize] == 0;
    const size_t collected = unnamed || !client.rewrite ? kCollectText : kLongestNamedParse;
    if (cursor.whole() || (cursor.size > collected && cursor.have() >= kSeenOfQuery)) {
      step = use<StatementRelay>().rewrite_parse(client, message, cursor.size, cursor.have() > cursor.size ? cursor.at[cursor.size] : '\0');
    }
  } else if (cursor.whole()) {
    step = use<StatementRelay>().rewrite_target(client, message);
  } else if (cursor.size > size_t{wire::kMaxShortMessage} + 1) {
    step = Step::lost;
  }
  if (step == Step::lost) flush_and_close(client, cursor, {.text = "broken message"});
  return step;
}

}  // namespace pgdba::pool
