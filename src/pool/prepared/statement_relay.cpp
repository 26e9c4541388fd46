#include "pool/prepared/statement_relay.h"

#include <algorithm>

#include "base/text.h"
#include "pool/prepared/statement_messages.h"
#include "pool/recovery/commit_guard.h"
#include "pool/relay/backend_signals.h"
#include "pool/relay/batch.h"
#include "pool/relay/internal_requests.h"
#include "pool/relay/relay_text.h"
#include "pool/session/sequence_values.h"
#include "pool/session/session_tracker.h"
#include "pool/session/startup_resets.h"
#include "wire/pg_build.h"
#include "wire/pg_frame.h"
#include "wire/pg_parse.h"

namespace pgdba::pool {

namespace {

// A statement's name longer than this is refused by nothing in PostgreSQL, but it is a client's mistake or an attack.
constexpr size_t kMaxName = 16384;

void append_parse_body(std::string& out, std::string_view name, std::string_view body) {
  std::array<char, wire::kHeadSize> head{wire::frontend::parse};
  wire::store_u32(head.data() + 1, static_cast<uint32_t>(wire::kMinLength + name.size() + 1 + body.size()));
  out.append(head.data(), head.size()).append(name).append(1, '\0').append(body);
}

// PostgreSQL knows the name, or reports that it does not. `taken`: the request has to fail.
Step use_server_name(const Client& client, std::string_view name) {
  return std::ranges::count(client.session.outdated_names, name) != 0 ? Step::taken : Step::passed;
}

}  // namespace

bool StatementRelay::refreshes(const Server& server) const {
  return settings_.refresh_statements && server.client->session.tracking != Tracking::off;
}

void StatementRelay::close_statement(Server& server, const StatementId& id) {
  auto gone = std::make_shared<Statement>();
  gone->id = id;
  gone->server_name = server_name_of(id);
  append_named(use<Batch>(), wire::frontend::close, "S", gone->server_name, 0);
  server.requests.push({Request::close, Show::hide, {}, std::move(gone)});
}

// Where a client's statements look for their tables.
std::string StatementRelay::scope_of(const Client& client) const {
  const uint32_t seen = client.server->left.traces.kinds | client.session.pins;
  if ((seen & (trace::path | trace::settings | trace::resets | trace::temporary)) != 0)
    return "client " + std::to_string(client.id);
  // Pools share no servers, but they would share what is known of a statement's columns.
  std::string scope =
      refreshes(*client.server) ? client.pool->database->name + '\0' + client.pool->user : std::string();
  if (client.session.tracking == Tracking::off) return scope;
  for (const std::string_view name : {"search_path", "session_authorization", "role"}) {
    if (const std::string* value = own_value(*client.session.parameters, name))
      scope.append(1, '\0').append(name).append(*value);
  }
  return scope;
}

// True if the client's Parse of this name has not been answered, or its description has not arrived.
bool StatementRelay::parse_in_flight(const Server& server, std::string_view name) {
  if (server.naming.parsed && server.naming.parsed_name == name) return true;
  return std::ranges::any_of(server.requests.pending(), [&](const Undo& entry) {
    return entry.request == Request::parse && entry.show == Show::forward && entry.client_name == name;
  });
}

Step StatementRelay::wait_for_description(Server& server) {
  use<InternalRequests>().append_flush();
  server.naming.looks = server.naming.stalled = true;
  want_input(*server.client, false);
  return Step::incomplete;
}

bool StatementRelay::has_other_settings(const Server& server, const Statement& statement) const {
  if (!statement.parser) return false;
  const auto& current = parameters_.parser_settings(*server.client->session.parameters);
  return (server.left.traces.kinds & trace::parsing) != 0 ||
         (current != statement.parser && current->key != statement.parser->key);
}

// Before a client binds or describes what it has prepared earlier. `incomplete`: first it has to be known whether the
// result still has the columns that the client expects. `taken`: it has not, and the request has to fail.
Step StatementRelay::ready_to_use(Server& server, const StatementRef& statement, std::string_view name) {
  ServerStatements::Known* known = server.statements.use(statement->id);
  if (known != nullptr && (known->owner == 0 || known->owner == server.client->id) &&
      (known->shape == statement->shape || (known->shape == 0 && parse_in_flight(server, name)))) {
    if (statement->parser && has_other_settings(server, *statement)) known->owner = server.client->id;
    return Step::passed;
  }
  if (std::exchange(server.naming.changed, nullptr) == statement) return Step::taken;
  const bool undescribed = known != nullptr ? known->shape == 0 : parse_in_flight(server, name);
  if (refreshes(server) && undescribed && !server.requests.empty()) return wait_for_description(server);
  if (known != nullptr) {
    close_statement(server, statement->id);
    server.statements.remove(statement->id);
  }
  ++server.pool->stats.server_parses;
  make_room(server, statement->id);
  prepare_again(server, statement, statement->name());
  if (has_other_settings(server, *statement)) server.statements.find(statement->id)->owner = server.client->id;
  describe_hidden(server, statement->name());
  return refreshes(server) && statement->shape != 0 ? wait_for_description(server) : Step::passed;
}

// Enters the statement in the server's list, and closes the oldest ones.
void StatementRelay::make_room(Server& server, const StatementId& id) {
  constexpr int kMostAtOnce = 12;  // what fits into a step; the limit may have become much smaller
  server.statements.add(id);
  for (int i = 0; i < kMostAtOnce; ++i) {
    const auto oldest = server.statements.overflow(settings_.max_prepared_statements);
    if (!oldest) break;
    close_statement(server, *oldest);
  }
}

// With the parameter types and under the settings of the client's own Parse. One portal switches the settings: its
// first rows set the earlier values, and the others set the values that were current when it started.
void StatementRelay::prepare_again(Server& server, const StatementRef& statement, std::string_view name) {
  const bool unknown = (server.left.traces.kinds & trace::function) != 0 && server.pool->access.setting_functions;
  const bool switches = statement->parser && (unknown || has_other_settings(server, *statement)) &&
                        !must_take_no_snapshot(parameters_, server, *statement);
  std::string messages;
  if (switches) {
    std::string names, earlier, current;
    for (size_t i = 0; i < kParserSettings.size(); ++i) {
      const std::optional<std::string>& value = statement->parser->values[i];
      names += string_literal(kParserSettings[i]) + ',';
      earlier += (value ? string_literal(*value) : "NULL") + ',';
      current += "pg_catalog.current_setting(" + string_literal(kParserSettings[i]) + "),";
    }
    names += names;
    names.back() = current.back() = ']';
    InternalRequests::open_portal(
        server, messages,
        "SELECT pg_catalog.set_config(n,v,true) IS NULL FROM ROWS FROM (pg_catalog.unnest(ARRAY[" + names +
            "),pg_catalog.unnest(ARRAY[" + earlier + current + ")) s(n,v)");
    InternalRequests::execute_portal(server, messages, kParserSettings.size());
  }
  append_parse_body(messages, name, statement->body_to_prepare());
  Undo undo{Request::parse, Show::hide, {}, statement, name.empty()};
  undo.handover = !name.empty() && name != statement->name();
  if (undo.handover) undo.client_name = name;
  server.requests.push(std::move(undo));
  if (switches) {
    InternalRequests::execute_portal(server, messages, 0);
    InternalRequests::close_portal(server, messages);
  }
  use<InternalRequests>().send(server, messages);
}

// Its parameter types and columns tell whether a table has changed since the text was prepared first.
void StatementRelay::describe_hidden(Server& server, std::string_view name) {
  if (!refreshes(server)) return;
  char* at = use<Batch>().own(wire::kHeadSize + 1 + name.size() + 1);
  at[0] = wire::frontend::describe;
  wire::store_u32(at + 1, static_cast<uint32_t>(wire::kMinLength + 1 + name.size() + 1));
  at[wire::kHeadSize] = 'S';
  *std::copy(name.begin(), name.end(), at + wire::kHeadSize + 1) = '\0';
  server.requests.push_hidden(Request::describe);
}

// The running transaction may have changed a setting that the statement's meaning depends on.
bool StatementRelay::settings_unknown(const Server& server, const Statement& statement) {
  return statement.parser && (server.left.traces.kinds & (trace::parsing | trace::function)) != 0;
}

// Behind a client's Parse.
void StatementRelay::describe_parsed(Server& server, const Statement& statement, std::string_view name) {
  // Behind our query, a procedure could not commit.
  const bool must_be_first = statement.effect.control == Control::standalone && server.transaction.status() == 'I' &&
                             iequals(trim(statement.text()).substr(0, 4), "call");
  if (refreshes(server) && settings_unknown(server, statement) && server.pool->access.setting_functions &&
      !must_be_first && !must_take_no_snapshot(parameters_, server, statement)) {
    std::string sql, messages;
    for (const std::string_view setting : kParserSettings)
      sql += (sql.empty() ? "SELECT pg_catalog.current_setting(" : ",pg_catalog.current_setting(") +
             string_literal(setting) + ')';
    InternalRequests::open_portal(server, messages, sql);
    InternalRequests::execute_portal(server, messages, 0);
    InternalRequests::close_portal(server, messages);
    use<InternalRequests>().send(server, messages);
  }
  describe_hidden(server, name);
}

// A client's Parse of what the server may have already. There it is prepared again, so that it sees the tables as they
// are.
void StatementRelay::prepare_for(Client& client, std::string name, const StatementRef& statement) {
  Server& server = *client.server;
  CommitGuard::name_changes(client, name);
  client.session.statements->set(name, statement);
  const bool unknown = settings_unknown(server, *statement);
  if (const ServerStatements::Known* known = server.statements.use(statement->id)) {
    if (!refreshes(server) && known->owner == 0 && !unknown) {
      server.requests.push({Request::parse, Show::fake, std::move(name), statement});
      return;
    }
    close_statement(server, statement->id);
    server.statements.remove(statement->id);
  } else {
    ++server.pool->stats.server_parses;
  }
  make_room(server, statement->id);
  if (unknown) server.statements.find(statement->id)->owner = client.id;
  append_named(use<Batch>(), wire::frontend::parse, "", statement->server_name, statement->body().size());
  use<Batch>().pass(statement->body());
  server.requests.push({Request::parse, Show::forward, std::move(name), statement});
  describe_parsed(server, *statement, statement->name());
}

// "already exists" has to come from PostgreSQL, since it also ends a transaction. As on a direct connection, an error
// in the new text comes first.
void StatementRelay::prepare_duplicate(Server& server, std::string name, const StatementRef& statement) {
  std::string messages;
  wire::append_close(messages, 'S', kInternalName);
  server.requests.push({Request::close, Show::hide, {}, {}});
  wire::append_parse(messages, kInternalName, "", {});
  server.requests.push({Request::parse, Show::hide, {}, {}});
  append_parse_body(messages, kInternalName, statement->body());
  server.requests.push({Request::parse, Show::duplicate, std::move(name), statement});
  use<InternalRequests>().send(server, messages);
}

// A client's unnamed statement may have been left on another server, and what is here may be somebody else's.
Step StatementRelay::restore_unnamed(Client& client) {
  Server& server = *client.server;
  const StatementRef& statement = client.session.unnamed;
  if (server.naming.own_unnamed || client.session.tracking == Tracking::off || server.requests.skipping())
    return Step::passed;
  if (statement && std::exchange(server.naming.changed, nullptr) == statement) return Step::taken;
  server.naming.own_unnamed = true;
  if (!statement || !statement->complete) {
    use<Batch>().own(std::string_view("C\0\0\0\6S\0", 7));
    server.requests.push({Request::close, Show::hide, {}, {}});
    return Step::passed;
  }
  if (statement->draws) note_draw(server), note_insert(server, statement->body());
  prepare_again(server, statement, "");
  if (statement->shape == 0) return Step::passed;
  describe_hidden(server, "");
  return wait_for_description(server);
}

// A Parse that keeps its name: of a client whose names are the server's, or a broken one, which PostgreSQL rejects.
Step StatementRelay::pass_parse(Client& client, std::string_view message, size_t whole) {
  Server& server = *client.server;
  if (!server.requests.skipping()) server.transaction.parse(message);
  const std::string_view text = text_of(message);
  if (client.session.tracking != Tracking::off && (message.size() < whole || may_leave_traces(text))) {
    const Traces traces = traces_of(text, message.size() < whole, quoting_of(parameters_, server));
    if (!client.session.prepared_traces) client.session.prepared_traces = std::make_unique<Traces>();
    client.session.prepared_traces->add(traces);
    use<SequenceValues>().discard_before(server, traces);
    use<SessionTracker>().suspect(client, traces, nullptr);
  }
  note_use(server, text);
  server.requests.push({Request::parse, Show::forward, {}, {}});
  return Step::passed;
}

// It is kept unless it is bound at once and leaves no traces. `next`: the type of the message behind it, if that is
// here.
Step StatementRelay::parse_unnamed(Client& client, std::string_view message, size_t whole, char next) {
  Server& server = *client.server;
  if (server.requests.skipping()) return Step::passed;
  const std::string_view text = text_of(message);
  const bool cut = message.size() < whole, tracked = client.session.tracking != Tracking::off;
  const bool suspicious = tracked && (cut || client.session.pins != 0 || may_leave_traces(text));
  std::shared_ptr<Statement> kept;
  if (cut && tracked) {
    kept = make_unnamed({}, nullptr);
    kept->complete = false;
    kept->traces = traces_of(text, true);
  } else if (suspicious || (tracked && next != wire::frontend::bind)) {
    kept = make_unnamed(message.substr(wire::kHeadSize + 1), parameters_.parser_settings(*client.session.parameters),
                        quoting_of(parameters_, server));
  }
  const std::string_view other = cut || !client.rewrite ? "" : deallocate(client, text);
  if (kept) use<SequenceValues>().discard_before(server, kept->traces);
  if (kept && other.empty()) hand_over_statements(client, kept->traces);
  if (!other.empty()) use<InternalRequests>().append_parse(other);
  server.transaction.parse(message);
  if (server.guard.active()) CommitGuard::parse_unnamed(server, text, kept.get());
  note_use(server, text);
  if (!kept) note_prepared_text(server, message.substr(wire::kHeadSize + 1));
  server.requests.push({Request::parse,
                        Show::forward,
                        {},
                        kept,
                        true,
                        server.naming.own_unnamed,
                        false,
                        std::exchange(client.session.unnamed, kept)});
  server.naming.own_unnamed = true;
  server.naming.fresh_unnamed = client.session.pins == 0 && (!kept || kept->traces.kinds == 0);
  if (!other.empty()) return Step::taken;
  if (!kept || cut || next == wire::frontend::bind || !refreshes(server)) return Step::passed;
  use<Batch>().pass(message);
  describe_parsed(server, *kept, "");
  return Step::taken;
}

// The error has to come from PostgreSQL, since it also ends a transaction. The `unread` bytes of the message are
// relayed as they arrive, so they become the surplus of an empty Parse, which PostgreSQL rejects without another
// effect.
Step StatementRelay::refuse_parse(Server& server, size_t unread) {
  constexpr std::string_view kEmptyWithSurplus("\0\0\0\0\0", 5);
  char* head = use<Batch>().own(wire::kHeadSize);
  head[0] = wire::frontend::parse;
  wire::store_u32(head + 1, static_cast<uint32_t>(wire::kMinLength + kEmptyWithSurplus.size() + unread));
  use<Batch>().own(kEmptyWithSurplus);
  if (server.requests.skipping()) return Step::taken;
  server.naming.refusal = {.severity = "ERROR",
                           .sqlstate = "54000",
                           .message = "a named prepared statement cannot be larger than 16 MB in this pool mode",
                           .hint = "Pass large values as parameters, or use the unnamed statement."};
  server.requests.push({Request::parse, Show::refused, {}, {}});
  return Step::taken;
}

Step StatementRelay::rewrite_parse(Client& client, std::string_view message, size_t whole, char next) {
  Server& server = *client.server;
  if (message.size() > wire::kHeadSize && message[wire::kHeadSize] == 0)
    return parse_unnamed(client, message, whole, next);
  if (client.rewrite && whole > kLongestNamedParse) return refuse_parse(server, whole - message.size());
  auto parsed = wire::parse_parse(message.substr(wire::kHeadSize));
  if (!parsed || !client.rewrite) return pass_parse(client, message, whole);
  const bool on_server = std::ranges::count(client.session.server_names, parsed->name) != 0;
  if (on_server && (!client.session.statements || client.session.statements->find(parsed->name) == nullptr)) {
    server.left.traces.kinds |= trace::prepared;
    std::erase(client.session.outdated_names, parsed->name);
    return pass_parse(client, message, whole);
  }
  if (parsed->name.size() > kMaxName) return Step::lost;
  if (server.requests.skipping()) return Step::taken;  // PostgreSQL would not look at it either
  ++server.pool->stats.client_parses;
  if (!client.session.statements) client.session.statements = std::make_unique<ClientStatements>();
  const StatementRef statement =
      statements_.intern(message.substr(wire::kHeadSize + parsed->name.size() + 1), scope_of(client),
                         parameters_.parser_settings(*client.session.parameters), quoting_of(parameters_, server));
  if (client.session.tracking != Tracking::off) use<SequenceValues>().discard_before(server, statement->traces);
  const bool duplicate = client.session.statements->find(parsed->name) != nullptr;
  hand_over_statements(client, statement->traces);  // which can include the statement of that name
  if (duplicate)
    prepare_duplicate(server, std::string(parsed->name), statement);
  else
    prepare_for(client, std::string(parsed->name), statement);
  return Step::taken;
}

// Replaces the statement of a Bind, of which `parsed` may be only the first part.
[[gnu::always_inline]] inline Step StatementRelay::send_bind(Server& server, const wire::BindMessage& parsed,
                                                             size_t whole,
                                                             const std::array<char, kServerNameSize + 1>& name,
                                                             Show show) {
  const size_t new_length = whole - 1 - parsed.statement.size() + kServerNameSize;
  if (new_length > settings_.max_packet_size) return Step::lost;
  char* at = use<Batch>().own(wire::kHeadSize);
  at[0] = wire::frontend::bind;
  wire::store_u32(at + 1, static_cast<uint32_t>(new_length));
  const std::string_view portal(parsed.portal.data(), parsed.portal.size() + 1);
  if (portal.size() <= 64)
    use<Batch>().own(portal);
  else
    use<Batch>().pass(portal);
  use<Batch>().own(std::string_view(name.data(), name.size()));
  use<Batch>().pass(parsed.rest);
  server.requests.push(Request::bind, show);
  return Step::taken;
}

// With a process ID of the pooler in its text or its values, a copy of the statement is bound. `passed`: it has none.
Step StatementRelay::bind_signal(Client& client, const Statement& statement, const wire::BindMessage& parsed) {
  Server& server = *client.server;
  if (!statement.complete || server.requests.skipping()) return Step::passed;
  const std::optional<BackendSignals::Translated> translated =
      use<BackendSignals>().translate(client, statement.text(), parsed.rest);
  if (!translated) return Step::incomplete;
  if (translated->text == statement.text() && translated->values == parsed.rest) return Step::passed;
  std::string messages;
  wire::append_close(messages, 'S', kInternalName);
  server.requests.push({Request::close, Show::hide, {}, {}});
  append_parse_body(messages, kInternalName,
                    translated->text + std::string(statement.body_to_prepare().substr(statement.text().size())));
  server.requests.push({Request::parse, Show::hide, {}, {}});
  const size_t bind = messages.size();
  messages.append(wire::kHeadSize, wire::frontend::bind).append(parsed.portal).append(1, '\0');
  messages.append(kInternalName).append(1, '\0').append(translated->values);
  wire::store_u32(messages.data() + bind + 1, static_cast<uint32_t>(messages.size() - bind - 1));
  use<SessionTracker>().suspect_bound(client, statement.traces, &statement, parsed.rest);
  server.requests.push(Request::bind);
  use<InternalRequests>().send(server, messages);
  return Step::taken;
}

// `message` may be only the first part of `whole` bytes.
Step StatementRelay::rewrite_bind(Client& client, std::string_view message, size_t whole) {
  Server& server = *client.server;
  auto parsed = wire::parse_bind(message.substr(wire::kHeadSize));
  if (!parsed && message.size() == whole) {  // PostgreSQL says what is wrong with it
    server.requests.push(Request::bind);
    return Step::passed;
  }
  if (!parsed) return message.size() < 2 * kMaxName ? Step::incomplete : Step::lost;
  const StatementRef* statement = parsed->statement.empty() || !client.session.statements || server.requests.skipping()
                                      ? nullptr
                                      : client.session.statements->find(parsed->statement);
  server.transaction.bind(parsed->portal.empty(), statement != nullptr
                                                      ? (*statement)->ending
                                                      : server.transaction.parsed_ending(parsed->statement.empty()));
  const bool unnamed = parsed->statement.empty();
  const Statement* bound = statement != nullptr ? statement->get() : unnamed ? client.session.unnamed.get() : nullptr;
  if (server.guard.active()) {
    if (statement != nullptr && parsed->portal.empty() && bound->effect.control != Control::execute)
      server.guard.portals.bind({}, bound->effect);
    else
      CommitGuard::bind(client, parsed->portal, bound, unnamed);
  }
  const Traces* traces = bound != nullptr ? &bound->traces : unnamed ? nullptr : client.session.prepared_traces.get();
  if (traces != nullptr && (traces->kinds == 0 || client.session.tracking == Tracking::off)) traces = nullptr;
  if (traces != nullptr) [[unlikely]] {
    if (message.size() < whole && whole <= kCollect)
      return Step::incomplete;  // a setting's name may be among its values
    if (use<SessionTracker>().refuses(client, *traces))
      return send_bind(server, *parsed, whole, kNobody, Show::refused);
    // A statement can deallocate itself, or name one that was prepared after it.
    if (statement != nullptr && !traces->statements.empty()) {
      const StatementRef alive = *statement;
      if (hand_over_statements(client, alive->traces)) return rewrite_bind(client, message, whole);
    }
    use<SequenceValues>().discard_before(server, *traces);
    if ((traces->kinds & trace::signals) != 0 && bound != nullptr && message.size() == whole) {
      if (const Step step = bind_signal(client, *bound, *parsed); step != Step::passed) return step;
    }
  }
  const Step step = statement != nullptr ? ready_to_use(server, *statement, parsed->statement)
                    : unnamed            ? restore_unnamed(client)
                                         : use_server_name(client, parsed->statement);
  if (step == Step::incomplete) return step;
  if (step == Step::taken) return send_bind(server, *parsed, whole, kNobody, Show::outdated);
  if (traces != nullptr) use<SessionTracker>().suspect_bound(client, *traces, bound, parsed->rest);
  if (bound != nullptr) note_prepared_text(server, bound->body());
  if (statement == nullptr && !unnamed && server.left.texts.recorded) server.left.texts.add_unknown();
  if (traces != nullptr || !server.ours.portal_resets.empty())
    use<StartupResets>().bind(client, parsed->portal, traces);
  if (statement == nullptr) {
    if (unnamed && server.naming.fresh_unnamed) client.session.unnamed.reset();
    server.requests.push(Request::bind);
    return Step::passed;
  }
  ++server.pool->stats.binds;
  if (bound->draws) note_draw(server), note_insert(server, bound->body());
  return send_bind(server, *parsed, whole, bound->server_name, Show::forward);
}

// Describe and Close.
Step StatementRelay::rewrite_target(Client& client, std::string_view message) {
  Server& server = *client.server;
  const bool close = message[0] == wire::frontend::close;
  auto parsed = wire::parse_describe_or_close(message.substr(wire::kHeadSize));
  if (!close && server.guard.active()) {
    const bool of_ending = parsed && parsed->kind == 'P' && server.guard.portals.of(parsed->name).ends_transaction();
    if (!of_ending) server.guard.unanswered = true;
  }
  const bool named = parsed && parsed->kind == 'S' && !parsed->name.empty() && !server.requests.skipping();
  const StatementRef* found =
      named && client.session.statements ? client.session.statements->find(parsed->name) : nullptr;
  // Closing what is not there is no error. It must not reach the server: it might be the name of somebody else's
  // statement.
  const bool of_sql = named &&
                      (!client.rewrite || ((client.session.pins | server.left.traces.kinds) & trace::prepared) != 0) &&
                      !parsed->name.starts_with("PGDBA_");
  if (close && of_sql && found == nullptr && client.session.tracking != Tracking::off)
    server.left.traces.kinds |= trace::releases;
  if (close && named && found == nullptr && !of_sql) {
    server.requests.push({Request::close, Show::fake, {}, {}});
    return Step::taken;
  }
  if (found == nullptr) {
    if (parsed && parsed->kind == 'S' && parsed->name.empty() && !server.requests.skipping()) {
      if (close) client.session.unnamed.reset();
      const Step step = close ? Step::passed : restore_unnamed(client);
      if (step == Step::incomplete) return step;
      if (step == Step::taken) {
        append_named(use<Batch>(), wire::frontend::describe, "S", kNobody, 0);
        server.requests.push(Request::describe, Show::outdated);
        return step;
      }
    }
    if (close)
      server.requests.push({Request::close, Show::forward, {}, {}});
    else
      server.requests.push(Request::describe);
    return Step::passed;
  }
  if (close) {
    StatementRef statement = *found;
    CommitGuard::name_changes(client, parsed->name);
    client.session.statements->remove(parsed->name);
    server.requests.push({Request::close, Show::fake, std::string(parsed->name), std::move(statement)});
    return Step::taken;
  }
  const Step step = ready_to_use(server, *found, parsed->name);
  if (step == Step::incomplete) return step;
  append_named(use<Batch>(), wire::frontend::describe, "S", step == Step::taken ? kNobody : (*found)->server_name, 0);
  server.requests.push(Request::describe, step == Step::taken ? Show::outdated : Show::forward);
  return Step::taken;
}

}  // namespace pgdba::pool
