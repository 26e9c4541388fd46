#include "pool/relay/request_relay.h"

#include <algorithm>
#include <utility>

#include "base/text.h"
#include "pool/connection/internal_requests.h"
#include "pool/pools/pins.h"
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

bool refuses_statement(Client& client, const Traces& traces) { return client.server->session.tracker.refuses(traces) || refuses_pin(client, traces); }

// A statement can be prepared, or its cursor be read later, so the client remains a logical consumer.
[[gnu::always_inline]] inline void find_change_functions(Client& client, const MessageCursor& cursor) {
  client.passes_text = *cursor.at == wire::frontend::query || *cursor.at == wire::frontend::parse;
  if (!client.passes_text) return;
  if (cursor.whole() ? names_change_function(cursor.seen()) : client.change_functions.scan(cursor.seen())) client.reads_changes = true;
}

// The next request arrived after the client's last read was admitted, and can begin a transaction.
bool is_later_batch(const Client& client, const MessageCursor& cursor) {
  const Server& server = *client.server;
  return cursor.have() != 0 && cursor.have() <= client.read.uncovered && client.pass == 0 && !server.copying && !server.requests.unsynced() &&
         std::string_view("QPBF").contains(*cursor.at);
}

bool begins_later_transaction(const Client& client, const MessageCursor& cursor) {
  return client.server->transaction.status() == 'I' && !client.replication && is_later_batch(client, cursor);
}

// The outstanding requests may end their transaction.
bool needs_new_sample(const Client& client, const MessageCursor& cursor) {
  const ClientRead& read = client.read;
  return read.bounded && client.context->now - read.since >= read.staleness.count() && is_later_batch(client, cursor);
}

// True: the current request waits for all earlier ones.
bool waits_for_responses(Server& server) {
  server.hold_until_answered();
  return server.guard.holds_request();
}

}  // namespace

// No earlier request is outstanding. False: the session waits while the primary moves.
[[gnu::always_inline]] inline bool RequestRelay::begin_requests(Client& client, const MessageCursor& cursor, bool starts_here) {
  Server& server = *client.server;
  server.transaction.requests_begin(server.requests.unsynced());
  if (server.guard.requests_begin()) [[unlikely]] return true;
  if ((client.session_mode || client.session.pins() != 0) && starts_here && use<Routing>().session_waits(client, {cursor.at, cursor.have()})) return false;
  if (client.reader && (client.is_linked() || (begins_later_transaction(client, cursor) && use<ReadGate>().session_waits(client)))) [[unlikely]] return false;
  client.request_at = now();
  if (server.transaction.status() == 'I') client.transaction_at = now();
  ServerSession& session = server.session;
  if (session.reset.due()) {
    if (session.reset.changes_constants()) server.statements.invalidate();
    session.reset.send_pipeline(!client.recovery, client.statements.unnamed());
    session.settings.follow_reset();
  }
  session.settings.send_preface();
  // A client that may call lastval() starts without another client's values: no text shows whether an INSERT uses a sequence.
  if (server.session.sequences.foreign() && client.session.asks_sequences()) [[unlikely]] {
    if (starts_here && client.pass == 0 && server.requests.clean()) server.session.sequences.discard();
  }
  return true;
}

[[gnu::always_inline]] inline Step RequestRelay::take_query(Client& client, MessageCursor& cursor) {
  Server& server = *client.server;
  const bool tracked = client.tracking != Tracking::off, whole = cursor.whole();
  if (!whole && ((client.rewrite && cursor.have() < kSeenOfQuery) || (tracked && cursor.size <= kCollectText))) return Step::incomplete;
  if (settings_.disable_pqexec) {
    server.guard.flush_and_close(cursor, {.text = "PQexec disallowed"});
    return Step::lost;
  }
  const std::string_view message = cursor.seen(), text = text_of(message);
  Step step = Step::passed;
  if (client.statements.unnamed() && !server.requests.skipping()) client.statements.set_unnamed(nullptr);  // a Query ends it
  if (client.rewrite && forgets_statements(message)) {
    context_.batch.pass_before(cursor);
    if (server.names_in_doubt() && server.guard.holds_request()) return Step::incomplete;
    server.hold_until_answered();
    if (const std::string_view other = whole ? server.statements.deallocate(text) : ""; !other.empty()) {
      insert_query(server, other);
      step = Step::taken;
    }
  }
  if (tracked && (!whole || may_leave_traces(text))) [[unlikely]] {
    context_.batch.pass_before(cursor);
    return take_traced_query(client, cursor, step);
  }
  if (server.guard.active() && !server.guard.takes_read(text)) {
    if (const Step guarded = server.guard.query(cursor, text, step == Step::taken); guarded != Step::passed) return guarded;
  }
  server.session.sequences.note_text(text);
  server.session.calls.note_text(text);
  server.requests.push(Request::query);
  if (!server.transaction.may_commit()) server.transaction.statement(ending_of_query(message, !whole));
  return step;
}

// A Query that may change the session. `step` is `taken` if another Query has already replaced it.
Step RequestRelay::take_traced_query(Client& client, MessageCursor& cursor, Step step) {
  Server& server = *client.server;
  const bool whole = cursor.whole();
  const std::string_view text = text_of(cursor.seen());
  Traces traces = traces_of(text, !whole, server.session.quoting());
  if (whole && (refuses_statement(client, traces) || server.session.resets.refuses(text, traces))) {
    insert_query(server, "statement refused by the pooler");  // PostgreSQL's syntax error also aborts the transaction
    server.requests.push(Request::query, Show::refused);
    server.guard.lose_track();
    return Step::taken;
  }
  if (client.rewrite && step == Step::passed && whole && !traces.statements.empty()) {
    // Whether a Parse can succeed depends on the state in which the earlier requests leave the transaction.
    const auto is_protocol_statement = [&](const std::string& name) { return client.statements.find(name) != nullptr; };
    if (!server.requests.empty() && std::ranges::any_of(traces.statements, is_protocol_statement)) server.hold_until_answered();
    if (server.names_in_doubt() && server.guard.holds_request()) return Step::incomplete;
    const Step names = server.statements.query_names_statements(traces);
    if (names == Step::taken) server.guard.lose_track();
    if (names != Step::passed) return names;
  }
  if (!server.requests.empty() && server.session.resets.needs_empty_pipeline(traces) && waits_for_responses(server)) return Step::incomplete;
  const bool signals = whole && (traces.kinds & trace::signals) != 0;
  const auto translated = signals ? use<BackendSignals>().translate(client, text, {}) : std::nullopt;
  const bool changed = translated && translated->text != text;
  const std::vector<Reset> resets = changed ? std::vector<Reset>() : std::exchange(traces.resets, {});
  if ((signals && !translated) || !suspect_query(client, text, std::move(traces))) return Step::incomplete;
  if (server.guard.active()) {
    if (const Step guarded = server.guard.query(cursor, text, step == Step::taken); guarded != Step::passed) return guarded;
  }
  server.session.sequences.note_text(text);
  server.session.calls.note_text(text);
  if (!server.transaction.may_commit()) server.transaction.statement(ending_of_query(cursor.seen(), !whole));
  if (server.session.resets.send_query(text, resets)) return Step::taken;
  server.requests.push(Request::query);
  if (!changed) return step;
  std::string query;
  wire::append_query(query, translated->text);
  insert_messages(server, query);
  return Step::taken;
}

[[gnu::always_inline]] inline Step RequestRelay::take_execute(Client& client, MessageCursor& cursor) {
  Server& server = *client.server;
  if (const Step guarded = server.guard.active() ? server.guard.execute(cursor) : Step::passed; guarded != Step::passed) return guarded;
  if (server.session.resets.has_portals()) [[unlikely]] return server.session.resets.execute(cursor);
  server.requests.push(Request::execute);
  server.transaction.execute(cursor.seen());
  return Step::passed;
}

[[gnu::always_inline]] inline Step RequestRelay::take_sync(Client& client, MessageCursor& cursor) {
  Server& server = *client.server;
  if (server.guard.active() && server.guard.sync(cursor) == Step::incomplete) return Step::incomplete;
  server.requests.push(Request::sync);
  server.statements.sync();
  return Step::passed;
}

// Step::lost: the client has been closed.
[[gnu::always_inline]] inline Step RequestRelay::take_request(Client& client, MessageCursor& cursor) {
  Server& server = *client.server;
  Requests& requests = server.requests;
  if (server.guard.progress().barrier == Barrier::closed && server.guard.stops_at_barrier(cursor)) [[unlikely]] return Step::incomplete;
  switch (*cursor.at) {
    case wire::frontend::query: return take_query(client, cursor);
    case wire::frontend::sync: return take_sync(client, cursor);
    case wire::frontend::function_call:
      if (cursor.have() < kFunctionCallHead && !cursor.whole()) return Step::incomplete;
      if (client.tracking != Tracking::off && calls_user_function(cursor.seen())) server.session.add(trace::anything);
      if (server.guard.active() && server.guard.function_call(cursor) == Step::incomplete) return Step::incomplete;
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
      if (client.rewrite || client.tracking != Tracking::off) return rewrite_named(client, cursor);
      pass_named(client, cursor);
      return Step::passed;
    case wire::frontend::terminate: server.guard.flush_and_close(cursor, {}); return Step::lost;
    default: return Step::passed;  // Flush, CopyData
  }
}

size_t RequestRelay::forward(Client& client, std::string_view in) {
  Server& server = *client.server;
  MessageCursor cursor{in.data(), in.data(), in.data() + in.size(), 0};
  if (client.pass != 0) {
    const size_t more = std::min<size_t>(client.pass, in.size());
    if (client.passes_text && client.change_functions.scan(in.substr(0, more))) client.reads_changes = true;
    client.pass -= static_cast<uint32_t>(more);
    cursor.at += more;
  }
  if (server.requests.empty() && !begin_requests(client, cursor, cursor.at == in.data())) return 0;
  if (server.session.settings.restores() && waits_for_responses(server)) [[unlikely]] return 0;  // that query may have to be repeated
  while (cursor.have() >= wire::kHeadSize) {
    const uint32_t length = wire::load_u32(cursor.at + 1);
    if (length < wire::kMinLength || length > settings_.max_packet_size || !wire::is_frontend_type(*cursor.at)) {
      server.guard.flush_and_close(cursor, {.text = "unknown pkt"});
      return in.size();
    }
    cursor.size = size_t{length} + 1;
    if (server.session.reset.holds_input() && *cursor.at != wire::frontend::terminate) [[unlikely]] {
      client.want_input(false);
      break;
    }
    if (client.reader && !server.requests.empty() && needs_new_sample(client, cursor)) [[unlikely]] {
      server.hold_until_answered();
      server.stall();
      break;
    }
    const Step step = take_request(client, cursor);
    if (server.session.tracker.announces()) [[unlikely]] announce(server);
    if (step == Step::lost) return in.size();
    if (step == Step::incomplete) break;
    if (server.session.reset.pending() && ends_batch(*cursor.at)) server.session.reset.batch_ended();
    find_change_functions(client, cursor);
    const size_t taken = cursor.seen().size();
    client.pass = static_cast<uint32_t>(cursor.size - taken);
    cursor.at += taken;
    if (step == Step::taken) cursor.run = cursor.at;
    if (context_.batch.full()) {
      context_.batch.pass(cursor.run, cursor.at);
      cursor.run = cursor.at;
      server.flush();
    }
  }
  context_.batch.pass(cursor.run, cursor.at);
  server.flush();
  if (client.reads_changes && !server.requests.empty()) [[unlikely]] server.reads_changes = true;
  const auto done = static_cast<size_t>(cursor.at - in.data());
  if (server.session.reset.pending()) server.session.reset.note_requests({in.data(), done});
  if (server.guard.active()) server.guard.requests_sent({in.data(), done});
  if (server.requests.fake_is_due()) server.guard.send_generated();
  return done;
}

void RequestRelay::announce(Server& server) {
  const std::unique_ptr<Announcements> announced = server.session.tracker.take_announcements();
  if (announced->snapshot) use<ReplicaReads>().snapshot_exported(server);
  for (const std::string& database : announced->databases) {
    use<Connector>().make_way(database);
    host_.make_way_elsewhere(database);
  }
}

// False: an internal Query has to precede it, and waits for the outstanding responses.
bool RequestRelay::suspect_query(Client& client, std::string_view text, Traces traces) {
  Server& server = *client.server;
  if (server.session.sequences.may_read(traces)) {
    if (server.session.sequences.foreign() && !server.requests.empty()) {
      insert_flush(server);
      if (waits_for_responses(server)) return false;
    }
    if (server.session.sequences.foreign()) server.session.sequences.discard_before_query(text, traces);
  }
  const bool calls = (traces.kinds & (trace::function | trace::settings)) == trace::function && client.tracking != Tracking::text;
  const std::optional<References> references = calls ? references_of(text, server.session.quoting()) : std::nullopt;
  if (server.session.tracker.suspect(std::move(traces), references ? &*references : nullptr)) server.statements.invalidate();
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
      context_.batch.pass_before(cursor);
      server.statements.pass_parse(message, cursor.size);
      return;
    case wire::frontend::describe: server.requests.push(Request::describe); return;
    default: server.requests.push({Request::close, Show::forward, {}, {}});
  }
}

[[gnu::always_inline]] inline Step RequestRelay::take_parse(Server& server, const MessageCursor& cursor) {
  const std::string_view message = cursor.seen();
  const bool unnamed = message.size() > wire::kHeadSize && message[wire::kHeadSize] == 0;
  const size_t collected = unnamed || !server.client->rewrite ? kCollectText : kLongestNamedParse;
  if (!cursor.whole() && (cursor.size <= collected || cursor.have() < kSeenOfQuery)) return Step::incomplete;
  const Step step = server.statements.rewrite_parse(message, cursor.size, cursor.have() > cursor.size ? cursor.at[cursor.size] : '\0');
  if (unnamed && server.guard.active() && !server.requests.skipping()) server.guard.parse_unnamed(text_of(message), server.client->statements.unnamed().get());
  return step;
}

// `message` may be only the first part of `whole` bytes.
[[gnu::always_inline]] inline Step RequestRelay::take_bind(Client& client, std::string_view message, size_t whole) {
  Server& server = *client.server;
  const auto parsed = wire::parse_bind(message.substr(wire::kHeadSize));
  if (!parsed && message.size() == whole) {  // PostgreSQL reports what is wrong with it
    server.requests.push(Request::bind);
    return Step::passed;
  }
  if (!parsed) return message.size() < 2 * kMaxName ? Step::incomplete : Step::lost;
  const bool unnamed = parsed->statement.empty();
  const Binding binding = server.statements.binding_of(parsed->statement);
  server.transaction.bind(parsed->portal.empty(), binding.named != nullptr ? binding.statement->ending : server.transaction.parsed_ending(unnamed));
  if (server.guard.active()) server.guard.bind(parsed->portal, binding, unnamed);
  if (binding.traces != nullptr) [[unlikely]] return take_traced_bind(client, message, whole, binding, *parsed);
  return server.statements.bind(binding, *parsed, whole);
}

Step RequestRelay::take_traced_bind(Client& client, std::string_view message, size_t whole, const Binding& binding, const wire::BindMessage& parsed) {
  Server& server = *client.server;
  const auto [named, statement, traces] = binding;
  if (message.size() < whole && whole <= kCollect) return Step::incomplete;  // a setting's name may be among its values
  if (refuses_statement(client, *traces)) return server.statements.refuse_bind(parsed, whole);
  // A statement can deallocate itself, or name one that was prepared after it.
  if (named != nullptr && !traces->statements.empty()) {
    const StatementRef alive = *named;
    if (server.statements.hand_over_statements(alive->traces)) return take_bind(client, message, whole);
  }
  server.session.sequences.discard_before(*traces);
  // With a process ID of the pooler in its text or its values, a copy of the statement is bound.
  if ((traces->kinds & trace::signals) != 0 && statement != nullptr && statement->complete && message.size() == whole && !server.requests.skipping()) {
    const auto translated = use<BackendSignals>().translate(client, statement->text(), parsed.rest);
    if (!translated) return Step::incomplete;
    if (translated->text != statement->text() || translated->values != parsed.rest) {
      server.statements.bind_copy(*statement, parsed, translated->text, translated->values);
      return Step::taken;
    }
  }
  return server.statements.bind(binding, parsed, whole);
}

// Bind, Parse, Describe and Close with translated names. The name must be complete, and so must a Parse, whose text is kept.
Step RequestRelay::rewrite_named(Client& client, MessageCursor& cursor) {
  Server& server = *client.server;
  const std::string_view message = cursor.seen();
  const char type = *cursor.at;
  context_.batch.pass_before(cursor);
  // The message is read again when the names are known.
  if (server.names_in_doubt() && (server.awaits_description() || names_statement(type, message)) && server.guard.holds_request()) return Step::incomplete;
  server.clear_stall();
  Step step = Step::incomplete;
  if (type == wire::frontend::bind) {
    step = take_bind(client, message, cursor.size);
  } else if (type == wire::frontend::parse) {
    step = take_parse(server, cursor);
  } else if (cursor.whole()) {
    const auto target = wire::parse_describe_or_close(cursor.body());
    if (type == wire::frontend::describe && server.guard.active()) server.guard.describe(target);
    step = server.statements.rewrite_target(type == wire::frontend::close, target);
  } else if (cursor.size > size_t{wire::kMaxShortMessage} + 1) {
    step = Step::lost;
  }
  if (step == Step::lost) server.guard.flush_and_close(cursor, {.text = "broken message"});
  return step;
}

}  // namespace pgdba::pool
