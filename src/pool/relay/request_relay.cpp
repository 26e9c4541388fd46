// From the client to its server: which request is which.
#include <algorithm>

#include "base/text.h"
#include "pool/core.h"
#include "pool/relay/relay_text.h"
#include "wire/pg_build.h"
#include "wire/pg_frame.h"
#include "wire/pg_parse.h"

namespace pgdba::pool {

namespace {

// The text of a Query; one that is not here as a whole may be anything.
Ending ending_of_query(std::string_view message, bool cut) { return cut ? Ending::commit : ending_of(message.substr(wire::kHeadSize)); }

// Whether this Query makes the server forget all prepared statements. Enough of it must be there: kSeenOfQuery bytes.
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

// Whether this Parse, Bind, Describe or Close speaks of a named statement. Cut, it may.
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

// Which names hold, and which statements the server has, is not known: DISCARD has not been answered, or a Parse before the
// last Sync, which may be skipped although what follows is not.
bool Core::names_in_doubt(const Server& server) const {
  return server.requests.unsure() || ((server.naming.looks || server.naming.forgets) && !server.requests.empty());
}

// True: what is under way has to be answered first.
bool Core::waits_for_names(Client& client) {
  Server& server = *client.server;
  if (server.naming.forgets && !server.naming.looks && !server.naming.stalled && server.requests.needs_flush()) internal_.append_flush();
  flush_to_server(server);
  emit_fakes(client);  // these are answered
  server.naming.stalled = names_in_doubt(server);
  if (server.naming.stalled) want_input(client, false);
  return server.naming.stalled;
}

void Core::flush_to_server(Server& server) {
  if (batch_.empty()) return;
  server.backlog = !host_.send(server, batch_.take());
  batch_.clear();
  if (server.client != nullptr) pace(*server.client, server);
}

// `source` is read only while `sink` keeps up.
void Core::pace(Conn& source, const Conn& sink) {
  const bool wanted = !sink.backlog;
  if (source.input_wanted == wanted) return;
  source.input_wanted = wanted;
  host_.want_input(source, wanted);
}

// The requests before it have been answered, if there were any. False: it waits for the session to go on.
[[gnu::always_inline]] inline bool Core::begin_requests(Client& client, const Walk& walk, bool starts_here) {
  Server& server = *client.server;
  server.transaction.requests_begin(server.requests.unsynced());
  const bool continues = std::exchange(server.guard.waiting, false) && server.guard.commit != CommitState::ended;
  guard_.requests_begin(client, server, now_);
  if (continues) [[unlikely]] return true;
  if ((client.session_mode || client.session.pins != 0) && starts_here && session_waits(client, {walk.at, walk.have()})) return false;
  client.request_at = now_;
  if (server.transaction.status() == 'I') client.transaction_at = now_;
  if (!server.ours.preface.empty() && server.ours.hidden == 0) [[unlikely]] {
    batch_.pass(server.ours.preface);
    ++server.ours.hidden;
  }
  if (server.left.foreign_plans) [[unlikely]] session_settings_.discard_plans(server);
  // Who may ask begins without another client's values, for no text tells whether an INSERT draws its own.
  if (server.left.stranger && (client.session.asks_sequences || (server.left.drawn && sequences_.expects_call(client))))
      [[unlikely]] {
    if (starts_here && client.pass == 0 && server.requests.clean()) sequences_.discard(server);
  }
  return true;
}

// What came before this message still reaches the server, and is answered as far as we answer it.
void Core::part_with(Client& client, const Walk& walk, const Farewell& farewell) {
  batch_.pass(walk.run, walk.at);
  flush_to_server(*client.server);
  emit_fakes(client);
  close_client(client, farewell);
}

[[gnu::always_inline]] inline Step Core::take_query(Client& client, Walk& walk) {
  Server& server = *client.server;
  const bool tracked = client.session.tracking != Tracking::off, whole = walk.whole();
  if (!whole && ((client.rewrite && walk.have() < kSeenOfQuery) || (tracked && walk.size <= kCollectText))) return Step::incomplete;
  if (settings_.disable_pqexec) {
    part_with(client, walk, {.text = "PQexec disallowed"});
    return Step::lost;
  }
  const std::string_view message = walk.seen(), text = text_of(message);
  Step step = Step::passed;
  if (client.session.unnamed && !server.requests.skipping()) client.session.unnamed.reset();  // a Query ends it
  if (client.rewrite && forgets_statements(message)) {
    pass_before(walk);
    if (names_in_doubt(server) && waits_for_names(client)) return Step::incomplete;
    server.naming.forgets = true;
    if (const std::string_view other = whole ? statement_relay_.deallocate(client, text) : ""; !other.empty()) {
      internal_.append_query(other);
      step = Step::taken;
    }
  }
  if (tracked && (!whole || may_leave_traces(text))) [[unlikely]] {
    pass_before(walk);
    return take_traced_query(client, walk, step);
  }
  if (server.guard.active()) {
    if (only_reads(server) && !server.requests.unsynced() && begins_with_select(text)) {
      server.guard.access = Access::read;
      server.guard.commit = CommitState::sent;
    } else if (const Step guarded = guard_.query(client, walk, text, step == Step::taken); guarded != Step::passed) {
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
Step Core::take_traced_query(Client& client, Walk& walk, Step step) {
  Server& server = *client.server;
  const bool whole = walk.whole();
  const std::string_view text = text_of(walk.seen());
  Traces traces = traces_of(text, !whole, quoting_of(parameters_, server));
  if (whole && tracker_.refuses(client, traces)) {
    internal_.append_query("statement refused by the pooler");  // PostgreSQL's syntax error also aborts the transaction
    server.requests.push(Request::query, Show::refused);
    server.guard.lose_track();
    return Step::taken;
  }
  if (client.rewrite && step == Step::passed && whole && !traces.statements.empty()) {
    if (const Step names = statement_relay_.query_names_statements(client, traces); names != Step::passed) return names;
  }
  if (!startup_resets_.ready_for_query(client, traces)) return Step::incomplete;
  const bool signals = whole && (traces.kinds & trace::signals) != 0;
  const auto translated = signals ? signals_.translate(client, text, {}) : std::nullopt;
  const bool changed = translated && translated->text != text;
  const std::vector<Reset> resets = changed ? std::vector<Reset>() : std::exchange(traces.resets, {});
  if ((signals && !translated) || !suspect_query(client, text, std::move(traces))) return Step::incomplete;
  if (server.guard.active()) {
    if (const Step guarded = guard_.query(client, walk, text, step == Step::taken); guarded != Step::passed) return guarded;
  }
  note_use(server, text);
  note_text(server, text);
  if (!server.transaction.may_commit()) server.transaction.statement(ending_of_query(walk.seen(), !whole));
  if (startup_resets_.send_query(client, text, resets)) return Step::taken;
  server.requests.push(Request::query);
  if (!changed) return step;
  std::string query;
  wire::append_query(query, translated->text);
  internal_.send(server, query);
  return Step::taken;
}

[[gnu::always_inline]] inline Step Core::take_execute(Client& client, Walk& walk) {
  Server& server = *client.server;
  if (GuardedTransaction& guard = server.guard; guard.active()) {
    if (only_reads(server) && walk.body().starts_with('\0') && guard.portals.of({}) == kRead) {
      guard.access = Access::read;
      guard.unanswered = true;
    } else if (const Step guarded = guard_.execute(client, walk); guarded != Step::passed) {
      return guarded;
    }
  }
  if (!server.ours.portal_resets.empty()) [[unlikely]] return startup_resets_.execute(client, walk);
  server.requests.push(Request::execute);
  server.transaction.execute(walk.seen());
  return Step::passed;
}

[[gnu::always_inline]] inline Step Core::take_sync(Client& client, Walk& walk) {
  Server& server = *client.server;
  if (GuardedTransaction& guard = server.guard; guard.active()) {
    if (!guard.complex && guard.barrier == Barrier::open && guard.journal.complete()) {
      guard.commit = CommitState::sent;
      guard.parsed_unnamed = false;
    } else if (guard_.sync(client, walk) == Step::incomplete) {
      return Step::incomplete;
    }
  }
  server.requests.push(Request::sync);
  server.naming.fresh_unnamed = false;
  return Step::passed;
}

// `lost`: the client is, too.
[[gnu::always_inline]] inline Step Core::take_request(Client& client, Walk& walk) {
  Server& server = *client.server;
  Requests& requests = server.requests;
  if (server.guard.barrier == Barrier::closed && guard_.stops_at_barrier(client, walk)) [[unlikely]] return Step::incomplete;
  switch (*walk.at) {
    case wire::frontend::query: return take_query(client, walk);
    case wire::frontend::sync: return take_sync(client, walk);
    case wire::frontend::function_call:
      if (walk.have() < kFunctionCallHead && !walk.whole()) return Step::incomplete;
      if (client.session.tracking != Tracking::off && calls_user_function(walk.seen())) server.left.traces.kinds |= trace::anything;
      if (server.guard.active() && guard_.function_call(client, walk) == Step::incomplete) return Step::incomplete;
      requests.push(Request::function_call);
      if (!server.transaction.may_commit()) server.transaction.statement(Ending::none);
      return Step::passed;
    case wire::frontend::execute: return take_execute(client, walk);
    case wire::frontend::copy_done:
    case wire::frontend::copy_fail: requests.copy_ended_by_client(); return Step::passed;
    case wire::frontend::bind:
    case wire::frontend::parse:
    case wire::frontend::describe:
    case wire::frontend::close:
      if (client.rewrite || client.session.tracking != Tracking::off) return rewrite_named(client, walk);
      pass_named(client, walk);
      return Step::passed;
    case wire::frontend::terminate: part_with(client, walk, {}); return Step::lost;
    default: return Step::passed;  // Flush, CopyData
  }
}

// How much of `in` has been dealt with; the rest begins with a message that has to be seen as a whole, or has to wait.
size_t Core::forward_requests(Client& client, std::string_view in) {
  Walk walk{in.data(), in.data(), in.data() + in.size(), 0};
  if (client.pass != 0) {
    const size_t more = std::min<size_t>(client.pass, in.size());
    client.pass -= static_cast<uint32_t>(more);
    walk.at += more;
  }
  if (client.server->requests.empty() && !begin_requests(client, walk, walk.at == in.data())) return 0;
  while (walk.have() >= wire::kHeadSize) {
    const uint32_t length = wire::load_u32(walk.at + 1);
    if (length < wire::kMinLength || length > settings_.max_packet_size || !wire::is_frontend_type(*walk.at)) {
      part_with(client, walk, {.text = "unknown pkt"});
      return in.size();
    }
    walk.size = size_t{length} + 1;
    const Step step = take_request(client, walk);
    if (step == Step::lost) return in.size();
    if (step == Step::incomplete) break;
    const size_t taken = walk.seen().size();
    client.pass = static_cast<uint32_t>(walk.size - taken);
    walk.at += taken;
    if (step == Step::taken) walk.run = walk.at;
    if (batch_.full()) {
      batch_.pass(walk.run, walk.at);
      walk.run = walk.at;
      flush_to_server(*client.server);
    }
  }
  batch_.pass(walk.run, walk.at);
  flush_to_server(*client.server);
  const auto done = static_cast<size_t>(walk.at - in.data());
  if (GuardedTransaction& guard = client.server->guard; guard.active()) {
    guard.journal.add({in.data(), done}, settings_.transaction_recovery_size);
    if (!guard.deferred.empty()) [[unlikely]] query_block_.send_deferred(*client.server);
  }
  if (client.server->requests.fake_is_due()) emit_fakes(client);
  return done;
}

// False: a Query of ours has to go first, and that waits until what is under way has been answered.
bool Core::suspect_query(Client& client, std::string_view text, Traces traces) {
  Server& server = *client.server;
  if (sequences_.may_read(client, traces)) {
    if (server.left.stranger && !server.requests.empty()) {
      internal_.append_flush();
      server.naming.forgets = true;
      if (waits_for_names(client)) return false;
    }
    if (server.left.stranger) sequences_.discard(server);
  }
  const bool calls = (traces.kinds & (trace::function | trace::settings)) == trace::function && client.session.tracking != Tracking::text;
  const std::optional<References> references = calls ? references_of(text, quoting_of(parameters_, server)) : std::nullopt;
  tracker_.suspect(client, std::move(traces), references ? &*references : nullptr);
  return true;
}

// Bind, Parse, Describe and Close of a client whose names are the server's.
void Core::pass_named(Client& client, Walk& walk) {
  Server& server = *client.server;
  const std::string_view message = walk.seen();
  switch (*walk.at) {
    case wire::frontend::bind:
      server.transaction.bind(message);
      server.requests.push(Request::bind);
      return;
    case wire::frontend::parse:
      pass_before(walk);
      statement_relay_.pass_parse(client, message, walk.size);
      return;
    case wire::frontend::describe: server.requests.push(Request::describe); return;
    default: server.requests.push({Request::close, Show::forward, {}, {}});
  }
}

// The same for who has names of its own. A name has to be whole before it can be told apart; a Parse because its text is kept.
Step Core::rewrite_named(Client& client, Walk& walk) {
  Server& server = *client.server;
  const std::string_view message = walk.seen();
  const char type = *walk.at;
  pass_before(walk);
  // It is read again when they are known.
  if (names_in_doubt(server) && (server.naming.looks || names_statement(type, message)) && waits_for_names(client)) return Step::incomplete;
  server.naming.stalled = false;
  Step step = Step::incomplete;
  if (type == wire::frontend::bind) {
    step = statement_relay_.rewrite_bind(client, message, walk.size);
  } else if (type == wire::frontend::parse) {
    const bool unnamed = message.size() > wire::kHeadSize && message[wire::kHeadSize] == 0;
    if (walk.whole() || ((unnamed || !client.rewrite) && walk.size > kCollectText && walk.have() >= kSeenOfQuery)) {
      step = statement_relay_.rewrite_parse(client, message, walk.size, walk.have() > walk.size ? walk.at[walk.size] : '\0');
    }
  } else if (walk.whole()) {
    step = statement_relay_.rewrite_target(client, message);
  } else if (walk.size > size_t{wire::kMaxShortMessage} + 1) {
    step = Step::lost;
  }
  if (step == Step::lost) part_with(client, walk, {.text = "broken message"});
  return step;
}

void Core::pass_before(Walk& walk) {
  batch_.pass(walk.run, walk.at);
  walk.run = walk.at;
}

// Answers that are due although the server has nothing more to say.
void Core::emit_fakes(Client& client) {
  Requests& requests = client.server->requests;
  if (client.server->pass != 0 && settings_.rules.whole_messages) return;  // when that message is over
  while (auto request = requests.due_fake()) {
    char* at = answers_.own(wire::kHeadSize);
    at[0] = *request == Request::parse ? wire::backend::parse_complete : wire::backend::close_complete;
    wire::store_u32(at + 1, wire::kMinLength);
    if (answers_.full()) flush_to_client(client);
  }
  flush_to_client(client);
}

void Core::flush_to_client(Client& client) {
  if (answers_.empty()) return;
  send_responses(client, answers_);
  // Nothing but its own reading slows down a client whose requests need no server.
  if (client.backlog) want_input(client, false);
}

}  // namespace pgdba::pool
