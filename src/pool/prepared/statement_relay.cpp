#include "pool/prepared/statement_relay.h"

#include <algorithm>

#include "base/text.h"
#include "pool/connection/internal_requests.h"
#include "pool/prepared/statement_messages.h"
#include "wire/pg_build.h"
#include "wire/pg_frame.h"
#include "wire/pg_parse.h"

namespace pgdba::pool {

namespace {

void append_parse_body(std::string& out, std::string_view name, std::string_view body) {
  std::array<char, wire::kHeadSize> head{wire::frontend::parse};
  wire::store_u32(head.data() + 1, static_cast<uint32_t>(wire::kMinLength + name.size() + 1 + body.size()));
  out.append(head.data(), head.size()).append(name).append(1, '\0').append(body);
}

}  // namespace

bool StatementRelay::refreshes() const {
  return settings().refresh_statements && client().tracking != Tracking::off;
}

void StatementRelay::close_statement(const StatementId& id) {
  auto gone = std::make_shared<Statement>();
  gone->id = id;
  gone->server_name = server_name_of(id);
  append_named(batch(), wire::frontend::close, "S", gone->server_name, 0);
  server_.requests.push({Request::close, Show::hide, {}, std::move(gone)});
}

// Where a client's statements look for their tables.
std::string StatementRelay::scope_of() const {
  const uint32_t seen = state_.traces().kinds | session().pins();
  if ((seen & (trace::path | trace::settings | trace::resets | trace::temporary)) != 0)
    return "client " + std::to_string(client().id);
  // Pools share no servers, but they would share what is known of a statement's columns.
  std::string scope = refreshes() ? pool().database->name + '\0' + pool().user : std::string();
  if (client().tracking == Tracking::off) return scope;
  for (const std::string_view name : {"search_path", "session_authorization", "role"}) {
    if (const std::string* value = space().value_of(*client().parameters, name))
      scope.append(1, '\0').append(name).append(*value);
  }
  return scope;
}

// True if the client's Parse of this name has not been answered, or its description has not arrived.
bool StatementRelay::parse_in_flight(std::string_view name) const {
  if (parsed_ && parsed_name_ == name) return true;
  return std::ranges::any_of(server_.requests.pending(), [&](const Undo& entry) {
    return entry.request == Request::parse && entry.show == Show::forward && entry.client_name == name;
  });
}

// No query may read or switch the parser settings for this statement. The client's parameters are current unless the
// running transaction may have changed them.
bool StatementRelay::must_take_no_snapshot(const Statement& statement) const {
  // In a failed transaction, the query would fail before the statement that ends it.
  if (server_.transaction.status() == 'E' && ending_of_statement(statement.text()) != Ending::none) return true;
  return !state_.has(trace::lexer | trace::function) &&
         is_unaffected_command(statement, *space().parser_settings(*client().parameters));
}

bool StatementRelay::has_other_settings(const Statement& statement) const {
  if (!statement.parser) return false;
  const auto& current = space().parser_settings(*client().parameters);
  return state_.has(trace::parsing) || (current != statement.parser && current->key != statement.parser->key);
}

// Before a client binds or describes what it has prepared earlier. `incomplete`: first it has to be known whether the
// result still has the columns that the client expects. `taken`: it has not, and the request has to fail.
Step StatementRelay::ready_to_use(const StatementRef& statement, std::string_view name) {
  ServerStatements::Known* known = known_.use(statement->id);
  if (known != nullptr && (known->owner == 0 || known->owner == client().id) &&
      (known->shape == statement->shape || (known->shape == 0 && parse_in_flight(name)))) {
    if (statement->parser && has_other_settings(*statement)) known->owner = client().id;
    return Step::passed;
  }
  if (std::exchange(changed_, nullptr) == statement) return Step::taken;
  const bool undescribed = known != nullptr ? known->shape == 0 : parse_in_flight(name);
  if (refreshes() && undescribed && !server_.requests.empty()) return wait_for_description();
  if (known != nullptr) {
    close_statement(statement->id);
    known_.remove(statement->id);
  }
  ++pool().stats.server_parses;
  make_room(statement->id);
  prepare_again(statement, statement->name());
  if (has_other_settings(*statement)) known_.find(statement->id)->owner = client().id;
  describe_hidden(statement->name());
  return refreshes() && statement->shape != 0 ? wait_for_description() : Step::passed;
}

// Enters the statement in the server's list, and closes the oldest ones.
void StatementRelay::make_room(const StatementId& id) {
  constexpr int kMostAtOnce = 12;  // what fits into a step; the limit may have become much smaller
  known_.add(id);
  for (int i = 0; i < kMostAtOnce; ++i) {
    const auto oldest = known_.overflow(settings().max_prepared_statements);
    if (!oldest) break;
    close_statement(*oldest);
  }
}

// With the parameter types and under the settings of the client's own Parse. One portal switches the settings: its
// first rows set the earlier values, and the others set the values that were current when it started.
void StatementRelay::prepare_again(const StatementRef& statement, std::string_view name) {
  const bool unknown = state_.has(trace::function) && pool().access.setting_functions;
  const bool switches =
      statement->parser && (unknown || has_other_settings(*statement)) && !must_take_no_snapshot(*statement);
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
    open_portal(server_, messages,
                "SELECT pg_catalog.set_config(n,v,true) IS NULL FROM ROWS FROM (pg_catalog.unnest(ARRAY[" + names +
                    "),pg_catalog.unnest(ARRAY[" + earlier + current + ")) s(n,v)");
    execute_portal(server_, messages, kParserSettings.size());
  }
  append_parse_body(messages, name, statement->body_to_prepare());
  Undo undo{Request::parse, Show::hide, {}, statement, name.empty()};
  undo.handover = !name.empty() && name != statement->name();
  if (undo.handover) undo.client_name = name;
  server_.requests.push(std::move(undo));
  if (switches) {
    execute_portal(server_, messages, 0);
    close_portal(server_, messages);
  }
  insert_messages(server_, messages);
}

// Its parameter types and columns tell whether a table has changed since the text was prepared first.
void StatementRelay::describe_hidden(std::string_view name) {
  if (!refreshes()) return;
  char* at = batch().own(wire::kHeadSize + 1 + name.size() + 1);
  at[0] = wire::frontend::describe;
  wire::store_u32(at + 1, static_cast<uint32_t>(wire::kMinLength + 1 + name.size() + 1));
  at[wire::kHeadSize] = 'S';
  *std::copy(name.begin(), name.end(), at + wire::kHeadSize + 1) = '\0';
  server_.requests.push_hidden(Request::describe);
}

// The running transaction may have changed a setting that the statement's meaning depends on.
bool StatementRelay::settings_unknown(const Statement& statement) const {
  return statement.parser && state_.has(trace::parsing | trace::function);
}

// Behind a client's Parse.
void StatementRelay::describe_parsed(const Statement& statement, std::string_view name) {
  // Behind our query, a procedure could not commit.
  const bool must_be_first = statement.effect.control == Control::standalone && server_.transaction.status() == 'I' &&
                             iequals(trim(statement.text()).substr(0, 4), "call");
  if (refreshes() && settings_unknown(statement) && pool().access.setting_functions && !must_be_first &&
      !must_take_no_snapshot(statement)) {
    std::string sql, messages;
    for (const std::string_view setting : kParserSettings)
      sql += (sql.empty() ? "SELECT pg_catalog.current_setting(" : ",pg_catalog.current_setting(") +
             string_literal(setting) + ')';
    open_portal(server_, messages, sql);
    execute_portal(server_, messages, 0);
    close_portal(server_, messages);
    insert_messages(server_, messages);
  }
  describe_hidden(name);
}

// A client's Parse of what the server may have already. There it is prepared again, so that it sees the tables as they
// are.
void StatementRelay::prepare_for(std::string name, const StatementRef& statement) {
  name_changes(name);
  names_->named_->set(name, statement);
  const bool unknown = settings_unknown(*statement);
  if (const ServerStatements::Known* known = known_.use(statement->id)) {
    if (!refreshes() && known->owner == 0 && !unknown) {
      server_.requests.push({Request::parse, Show::fake, std::move(name), statement});
      return;
    }
    close_statement(statement->id);
    known_.remove(statement->id);
  } else {
    ++pool().stats.server_parses;
  }
  make_room(statement->id);
  if (unknown) known_.find(statement->id)->owner = client().id;
  append_named(batch(), wire::frontend::parse, "", statement->server_name, statement->body().size());
  batch().pass(statement->body());
  server_.requests.push({Request::parse, Show::forward, std::move(name), statement});
  describe_parsed(*statement, statement->name());
}

// "already exists" has to come from PostgreSQL, since it also ends a transaction. As on a direct connection, an error
// in the new text comes first.
void StatementRelay::prepare_duplicate(std::string name, const StatementRef& statement) {
  std::string messages;
  wire::append_close(messages, 'S', kInternalName);
  server_.requests.push({Request::close, Show::hide, {}, {}});
  wire::append_parse(messages, kInternalName, "", {});
  server_.requests.push({Request::parse, Show::hide, {}, {}});
  append_parse_body(messages, kInternalName, statement->body());
  server_.requests.push({Request::parse, Show::duplicate, std::move(name), statement});
  insert_messages(server_, messages);
}

// A client's unnamed statement may have been left on another server, and what is here may be somebody else's.
Step StatementRelay::restore_unnamed() {
  const StatementRef& statement = names_->unnamed_;
  if (server_.own_unnamed || client().tracking == Tracking::off || server_.requests.skipping()) return Step::passed;
  if (statement && std::exchange(changed_, nullptr) == statement) return Step::taken;
  server_.own_unnamed = true;
  if (!statement || !statement->complete) {
    batch().own(std::string_view("C\0\0\0\6S\0", 7));
    server_.requests.push({Request::close, Show::hide, {}, {}});
    return Step::passed;
  }
  if (statement->draws) state_.sequences.note_drawing_statement(statement->body());
  prepare_again(statement, "");
  if (statement->shape == 0) return Step::passed;
  describe_hidden("");
  return wait_for_description();
}

// A Parse that keeps its name: of a client whose names are the server's, or a broken one, which PostgreSQL rejects.
Step StatementRelay::pass_parse(std::string_view message, size_t whole) {
  if (!server_.requests.skipping()) server_.transaction.parse(message);
  const std::string_view text = text_of(message);
  if (client().tracking != Tracking::off && (message.size() < whole || may_leave_traces(text))) {
    const Traces traces = traces_of(text, message.size() < whole, state_.quoting());
    session().add_prepared_traces(traces);
    state_.sequences.discard_before(traces);
    if (state_.tracker.suspect(traces, nullptr)) invalidate();
  }
  state_.sequences.note_text(text);
  server_.requests.push({Request::parse, Show::forward, {}, {}});
  return Step::passed;
}

// It is kept unless it is bound at once and leaves no traces. `next`: the type of the message behind it, if that is
// here.
Step StatementRelay::parse_unnamed(std::string_view message, size_t whole, char next) {
  if (server_.requests.skipping()) return Step::passed;
  const std::string_view text = text_of(message);
  const bool cut = message.size() < whole, tracked = client().tracking != Tracking::off;
  const bool suspicious = tracked && (cut || session().pins() != 0 || may_leave_traces(text));
  std::shared_ptr<Statement> kept;
  if (cut && tracked) {
    kept = make_unnamed({}, nullptr);
    kept->complete = false;
    kept->traces = traces_of(text, true);
  } else if (suspicious || (tracked && next != wire::frontend::bind)) {
    kept = make_unnamed(message.substr(wire::kHeadSize + 1), space().parser_settings(*client().parameters),
                        state_.quoting());
  }
  const std::string_view other = cut || !client().rewrite ? "" : deallocate(text);
  if (kept) state_.sequences.discard_before(kept->traces);
  if (kept && other.empty()) hand_over_statements(kept->traces);
  if (!other.empty()) insert_parse(server_, other);
  server_.transaction.parse(message);
  state_.sequences.note_text(text);
  if (!kept) state_.calls.note_prepared_text(message.substr(wire::kHeadSize + 1));
  server_.requests.push({Request::parse,
                         Show::forward,
                         {},
                         kept,
                         true,
                         server_.own_unnamed,
                         false,
                         std::exchange(names_->unnamed_, kept)});
  server_.own_unnamed = true;
  fresh_unnamed_ = session().pins() == 0 && (!kept || kept->traces.kinds == 0);
  if (!other.empty()) return Step::taken;
  if (!kept || cut || next == wire::frontend::bind || !refreshes()) return Step::passed;
  batch().pass(message);
  describe_parsed(*kept, "");
  return Step::taken;
}

// The error has to come from PostgreSQL, since it also ends a transaction. The `unread` bytes of the message are
// relayed as they arrive, so they become the surplus of an empty Parse, which PostgreSQL rejects without another
// effect.
Step StatementRelay::refuse_parse(size_t unread) {
  constexpr std::string_view kEmptyWithSurplus("\0\0\0\0\0", 5);
  char* head = batch().own(wire::kHeadSize);
  head[0] = wire::frontend::parse;
  wire::store_u32(head + 1, static_cast<uint32_t>(wire::kMinLength + kEmptyWithSurplus.size() + unread));
  batch().own(kEmptyWithSurplus);
  if (server_.requests.skipping()) return Step::taken;
  server_.refusal = {.severity = "ERROR",
                     .sqlstate = "54000",
                     .message = "a named prepared statement cannot be larger than 16 MB in this pool mode",
                     .hint = "Pass large values as parameters, or use the unnamed statement."};
  server_.requests.push({Request::parse, Show::refused, {}, {}});
  return Step::taken;
}

Step StatementRelay::rewrite_parse(std::string_view message, size_t whole, char next) {
  if (message.size() > wire::kHeadSize && message[wire::kHeadSize] == 0) return parse_unnamed(message, whole, next);
  if (client().rewrite && whole > kLongestNamedParse) return refuse_parse(whole - message.size());
  auto parsed = wire::parse_parse(message.substr(wire::kHeadSize));
  if (!parsed || !client().rewrite) return pass_parse(message, whole);
  const bool on_server = std::ranges::count(names_->server_names_, parsed->name) != 0;
  if (on_server && names_->find(parsed->name) == nullptr) {
    state_.add(trace::prepared);
    std::erase(names_->outdated_names_, parsed->name);
    return pass_parse(message, whole);
  }
  if (parsed->name.size() > kMaxName) return Step::lost;
  if (server_.requests.skipping()) return Step::taken;  // PostgreSQL would not look at it either
  ++pool().stats.client_parses;
  if (!names_->named_) names_->named_ = std::make_unique<ClientStatements>();
  const StatementRef statement = table_->intern(message.substr(wire::kHeadSize + parsed->name.size() + 1), scope_of(),
                                                space().parser_settings(*client().parameters), state_.quoting());
  if (client().tracking != Tracking::off) state_.sequences.discard_before(statement->traces);
  const bool duplicate = names_->named_->find(parsed->name) != nullptr;
  hand_over_statements(statement->traces);  // which can include the statement of that name
  if (duplicate)
    prepare_duplicate(std::string(parsed->name), statement);
  else
    prepare_for(std::string(parsed->name), statement);
  return Step::taken;
}

// Replaces the statement of a Bind, of which `parsed` may be only the first part.
[[gnu::always_inline]] inline Step StatementRelay::send_bind(const wire::BindMessage& parsed, size_t whole,
                                                             const std::array<char, kServerNameSize + 1>& name,
                                                             Show show) {
  const size_t new_length = whole - 1 - parsed.statement.size() + kServerNameSize;
  if (new_length > settings().max_packet_size) return Step::lost;
  char* at = batch().own(wire::kHeadSize);
  at[0] = wire::frontend::bind;
  wire::store_u32(at + 1, static_cast<uint32_t>(new_length));
  const std::string_view portal(parsed.portal.data(), parsed.portal.size() + 1);
  if (portal.size() <= 64)
    batch().own(portal);
  else
    batch().pass(portal);
  batch().own(std::string_view(name.data(), name.size()));
  batch().pass(parsed.rest);
  server_.requests.push(Request::bind, show);
  return Step::taken;
}

Step StatementRelay::refuse_bind(const wire::BindMessage& parsed, size_t whole) {
  return send_bind(parsed, whole, kNobody, Show::refused);
}

void StatementRelay::bind_copy(const Statement& statement, const wire::BindMessage& parsed, const std::string& text,
                               std::string_view values) {
  std::string messages;
  wire::append_close(messages, 'S', kInternalName);
  server_.requests.push({Request::close, Show::hide, {}, {}});
  append_parse_body(messages, kInternalName,
                    text + std::string(statement.body_to_prepare().substr(statement.text().size())));
  server_.requests.push({Request::parse, Show::hide, {}, {}});
  const size_t bind = messages.size();
  messages.append(wire::kHeadSize, wire::frontend::bind).append(parsed.portal).append(1, '\0');
  messages.append(kInternalName).append(1, '\0').append(values);
  wire::store_u32(messages.data() + bind + 1, static_cast<uint32_t>(messages.size() - bind - 1));
  suspect_bound(statement.traces, &statement, parsed.rest);
  server_.requests.push(Request::bind);
  insert_messages(server_, messages);
}

void StatementRelay::suspect_bound(const Traces& traces, const Statement* statement, std::string_view values) {
  const References* references = statement != nullptr && statement->references ? &*statement->references : nullptr;
  if (state_.tracker.suspect_bound(traces, references, values)) invalidate();
}

Step StatementRelay::bind(const Binding& binding, const wire::BindMessage& parsed, size_t whole) {
  const auto [named, bound, traces] = binding;
  const bool unnamed = parsed.statement.empty();
  // PostgreSQL knows any other name, or reports that it does not.
  const Step step = named != nullptr ? ready_to_use(*named, parsed.statement)
                    : unnamed        ? restore_unnamed()
                    : std::ranges::count(names_->outdated_names_, parsed.statement) != 0 ? Step::taken
                                                                                         : Step::passed;
  if (step == Step::incomplete) return step;
  if (step == Step::taken) return send_bind(parsed, whole, kNobody, Show::outdated);
  if (traces != nullptr) suspect_bound(*traces, bound, parsed.rest);
  if (bound != nullptr) state_.calls.note_prepared_text(bound->body());
  if (named == nullptr && !unnamed) state_.calls.note_unknown_text();
  if (traces != nullptr || state_.resets.has_portals()) state_.resets.bind(parsed.portal, traces);
  if (named == nullptr) {
    if (unnamed && fresh_unnamed_) names_->unnamed_.reset();
    server_.requests.push(Request::bind);
    return Step::passed;
  }
  ++pool().stats.binds;
  if (bound->draws) state_.sequences.note_drawing_statement(bound->body());
  return send_bind(parsed, whole, bound->server_name, Show::forward);
}

Step StatementRelay::rewrite_target(bool close, const std::optional<wire::NamedMessage>& parsed) {
  const bool named = parsed && parsed->kind == 'S' && !parsed->name.empty() && !server_.requests.skipping();
  const StatementRef* found = named ? names_->find(parsed->name) : nullptr;
  // Closing what is not there is no error. It must not reach the server: it might be the name of somebody else's
  // statement.
  const bool of_sql = named &&
                      (!client().rewrite || ((session().pins() | state_.traces().kinds) & trace::prepared) != 0) &&
                      !parsed->name.starts_with("PGDBA_");
  if (close && of_sql && found == nullptr && client().tracking != Tracking::off) state_.add(trace::releases);
  if (close && named && found == nullptr && !of_sql) {
    server_.requests.push({Request::close, Show::fake, {}, {}});
    return Step::taken;
  }
  if (found == nullptr) {
    if (parsed && parsed->kind == 'S' && parsed->name.empty() && !server_.requests.skipping()) {
      if (close) names_->unnamed_.reset();
      const Step step = close ? Step::passed : restore_unnamed();
      if (step == Step::incomplete) return step;
      if (step == Step::taken) {
        append_named(batch(), wire::frontend::describe, "S", kNobody, 0);
        server_.requests.push(Request::describe, Show::outdated);
        return step;
      }
    }
    if (close)
      server_.requests.push({Request::close, Show::forward, {}, {}});
    else
      server_.requests.push(Request::describe);
    return Step::passed;
  }
  if (close) {
    StatementRef statement = *found;
    name_changes(parsed->name);
    names_->named_->remove(parsed->name);
    server_.requests.push({Request::close, Show::fake, std::string(parsed->name), std::move(statement)});
    return Step::taken;
  }
  const Step step = ready_to_use(*found, parsed->name);
  if (step == Step::incomplete) return step;
  append_named(batch(), wire::frontend::describe, "S", step == Step::taken ? kNobody : (*found)->server_name, 0);
  server_.requests.push(Request::describe, step == Step::taken ? Show::outdated : Show::forward);
  return Step::taken;
}

}  // namespace pgdba::pool
