#include "pool/session/session_tracker.h"

#include <algorithm>
#include <map>
#include <set>
#include <utility>

#include "base/text.h"
#include "pool/catalog/catalog_reader.h"
#include "pool/catalog/function_calls.h"
#include "pool/closer.h"
#include "pool/login/server_verifier.h"
#include "pool/relay/dispatcher.h"
#include "pool/relay/internal_queries.h"
#include "pool/relay/relay_text.h"
#include "pool/servers/assignment.h"
#include "pool/servers/connector.h"
#include "pool/servers/replica_reads.h"
#include "pool/session/pin_slots.h"
#include "pool/session/sequence_values.h"
#include "pool/sql/parser_dependence.h"
#include "wire/pg_build.h"
#include "wire/pg_frame.h"
#include "wire/pg_parse.h"

namespace pgdba::pool {

namespace {

constexpr uint32_t kPins = trace::objects | trace::irreversible;

size_t count_settings(const std::vector<Setting>& own) {
  return own.size() - (find_setting(own, kUnlisted) != nullptr ? 1 : 0);
}

// Whether the statement would add a parameter beyond the limit.
bool has_too_many_settings(const Client& client, const Traces& traces) {
  const std::vector<Setting>& own = client.session.parameters->own;
  const std::vector<std::string>& earlier = client.server->left.traces.settings;
  if (traces.settings.empty() || own.size() + earlier.size() + traces.settings.size() <= Traces::kMostSettings)
    return false;
  std::set<std::string_view> names(earlier.begin(), earlier.end());
  for (const Setting& setting : own) names.insert(setting.name);
  names.erase(kUnlisted);
  const size_t before = names.size();
  names.insert(traces.settings.begin(), traces.settings.end());
  return names.size() > std::max(before, Traces::kMostSettings);
}

}  // namespace

std::string pins_text(uint32_t pins) {
  static constexpr std::pair<uint32_t, std::string_view> names[] = {
      {trace::temporary, "temporary tables"},
      {trace::channel, "LISTEN"},
      {trace::cursor, "a cursor WITH HOLD"},
      {trace::lock, "advisory locks"},
      {trace::prepared, "PREPARE"},
      {trace::library, "LOAD"},
      {trace::resource, "a dblink connection, replication origin, temporary slot or backup"},
      {trace::signaled, "a pending signal"},
      {trace::seed, "a seed for random()"},
      {trace::settings, "settings that are not known"}};
  std::string text;
  for (const auto& [pin, name] : names) {
    if ((pins & pin) != 0) text += (text.empty() ? "" : ", ") + std::string(name);
  }
  return text;
}

// What a text on its way may leave is asked for when its transaction has ended.
void SessionTracker::suspect(Client& client, Traces traces, const References* references) {
  Server& server = *client.server;
  // Whatever else has run a prepared statement, it is known before DEALLOCATE lets the server go.
  if (client.session.prepared_traces && (traces.kinds & (trace::executes | trace::releases)) != 0) {
    traces.add(*client.session.prepared_traces);
    references = nullptr;
  }
  // The arguments of EXECUTE are not examined, and can be the name for a local set_config().
  if ((traces.kinds & trace::executes) != 0 && (traces.kinds & trace::path) != 0) traces.kinds |= parser_kinds("all");
  if ((traces.kinds & trace::deallocates) != 0 && client.rewrite) server.naming.forgets = true;
  if ((traces.kinds & trace::function) != 0)
    use<FunctionCalls>().resolve(client, traces, (traces.kinds & trace::prepared) == 0 ? references : nullptr);
  if ((traces.kinds & trace::parsing) != 0) server.reset.plans = ResetState::kMixedPlans;
  for (const std::string& name : traces.settings) client.pool->custom_parameters.learn(name);
  if ((traces.kinds & trace::settings) != 0)
    traces.settings.insert(traces.settings.end(), traces.guesses.begin(), traces.guesses.end());
  if (std::any_of(traces.settings.begin(), traces.settings.end(), moves_names)) traces.kinds |= trace::path;
  if (!traces.settings.empty()) traces.kinds |= trace::sets;
  // Servers report these by themselves.
  std::erase_if(traces.settings, [&](const std::string& name) {
    const auto index = parameters_.index_of(name);
    return index && server.parameters->values[*index];
  });
  if (traces.settings.empty()) traces.kinds &= ~trace::setting;
  for (const std::string& name : traces.settings) {
    if (!never_refused(name) && !is_identity(name)) traces.kinds |= trace::listed;
  }
  if ((traces.kinds & trace::prepared) != 0) {
    if (!client.session.prepared_traces) client.session.prepared_traces = std::make_unique<Traces>();
    client.session.prepared_traces->add(traces);
    client.session.prepared_traces->kinds &= ~(trace::prepared | trace::sequence);
  }
  if ((traces.kinds & (trace::draws | trace::function)) != 0 && server.left.draw == 0)
    server.left.draw = traces.functions.empty() ? 1 : draw_key(traces.functions.front());
  if ((traces.kinds & trace::snapshot) != 0 && is_for_readers(*client.pool))
    use<ReplicaReads>().snapshot_exported(server);
  if ((traces.kinds & (trace::temporary | trace::function)) == trace::temporary && !server.left.temp_buffers) {
    const std::string* size = find_setting(client.session.parameters->own, "temp_buffers");
    server.left.temp_buffers = size != nullptr ? *size : "";
    client.pool->has_used_temp_tables = true;
  }
  // PostgreSQL resolves names again when a session creates its temporary schema, which a used server may already have.
  if ((traces.pins & ~client.session.pins & trace::temporary) != 0) server.statements.invalidate();
  // A function can run RESET too. Only pg_show_all_settings() tells that from a SET.
  const bool may_reset = (traces.kinds & trace::function) != 0 && client.pool->access.setting_functions;
  if (!server.left.undone) client.session.before_call = client.session.parameters;
  if (may_reset || !traces.reset_names.empty() || !traces.resets.empty()) server.left.undone = true;
  if (!settings_.give_way) traces.databases.clear();
  for (const std::string& database : traces.databases) {
    use<Connector>().make_way(database);
    host_.make_way_elsewhere(database);
  }
  server.left.traces.add(traces);
}

// The same for a Bind, whose values may hold the name of a setting.
void SessionTracker::suspect_bound(Client& client, Traces traces, const Statement* statement, std::string_view values) {
  if ((traces.kinds & (trace::settings | trace::function | trace::path)) != 0 &&
      ((traces.kinds & trace::path) != 0 || values.find('.') != std::string_view::npos)) {
    auto parsed = wire::parse_bind_values(values);
    // Only the beginning of a large Bind is here.
    if (!parsed && (traces.kinds & trace::path) != 0) traces.kinds |= trace::parsing;
    const wire::BindValues bound = std::move(parsed).value_or(wire::BindValues{});
    for (const wire::Value& value : bound.values) {
      if (value) traces.guess_within(*value);
      if (!value || value->size() > 127) continue;
      if ((traces.kinds & trace::path) != 0) traces.kinds |= parser_kinds(lower(*value));
    }
  }
  traces.resets.clear();  // StartupResets handles them
  suspect(client, std::move(traces), statement != nullptr && statement->references ? &*statement->references : nullptr);
  if ((client.server->left.traces.kinds & trace::function) != 0)
    FunctionCalls::suspect_ddl(*client.server, mentions_ddl(values));
}

// With pg_temp in search_path a table may be temporary without saying so; where it comes first, even that of a SELECT
// INTO.
bool SessionTracker::may_be_temporary(const Server& server) const {
  const uint32_t seen = server.left.traces.kinds;
  const bool creates = (seen & trace::creates) != 0;
  if (creates && (seen & (trace::path | trace::settings)) != 0) return true;
  const std::string* path = own_value(*server.client->session.parameters, "search_path");
  const size_t at = path == nullptr ? std::string::npos : path->find("pg_temp");
  return at != std::string::npos && (creates || at <= 1);
}

// What the server has to be asked now that the transaction has ended; 0: nothing.
uint32_t SessionTracker::unknown_of(const Server& server) const {
  const Client& client = *server.client;
  // A backend that was told to terminate notices it at its next query.
  const uint32_t signaled = client.session.signal_holds == 0 ? client.session.pins & trace::signaled : 0;
  return client.session.pins == 0 && server.left.traces.kinds == 0 && client.session.tracking != Tracking::server &&
                 client.session.parameters->own.empty()
             ? 0
             : signaled | unknown_state(server);
}

uint32_t SessionTracker::unknown_state(const Server& server) const {
  const Client& client = *server.client;
  if (client.session.tracking == Tracking::off) return 0;
  const uint32_t seen = server.left.traces.kinds;
  const uint32_t possible = (seen & kPins) | server.left.traces.checks;
  if (client.session.tracking == Tracking::server) return trace::settings | trace::objects | possible;
  if ((seen & trace::function) != 0)
    return trace::settings | trace::temporary | possible | (client.session.pins & trace::objects);
  uint32_t unknown = possible | (seen & (trace::setting | trace::settings));
  if ((seen & trace::resets) != 0 && !client.session.parameters->own.empty()) unknown |= trace::settings;
  if ((seen & trace::listed) != 0) unknown |= trace::settings;
  if ((seen != 0 || !client.session.parameters->own.empty()) && (client.session.pins & trace::temporary) == 0 &&
      may_be_temporary(server))
    unknown |= trace::temporary;
  if ((seen & trace::releases) != 0) unknown |= client.session.pins & trace::objects;
  // The last query had no answer.
  return (client.session.pins & trace::settings) != 0
             ? unknown | trace::settings | (client.session.pins & trace::objects)
             : unknown;
}

// The transaction has ended. True: the server stays with its client, for now or for longer.
bool SessionTracker::session_stays(Server& server) {
  const uint32_t unknown = unknown_of(server);
  if (unknown != 0) {
    want_input(*server.client, false);
    ask_session(server, unknown);
    return true;
  }
  server.left.traces = {};
  return server.client->session.pins != 0;
}

// What PostgreSQL does not list among the settings of a session, as far as the names are known.
std::vector<std::string> SessionTracker::unlisted_settings(const Server& server, const Traces& traces) const {
  std::vector<std::string> names{"session_authorization", "role"};
  std::set<std::string_view> taken;
  const auto take = [&](const std::string& name) {
    if (name.find('.') != std::string::npos && taken.insert(name).second) names.push_back(name);
  };
  for (const std::string& name : traces.settings) take(name);
  for (const std::string& name : parameters_.names()) take(name);
  for (const Setting& setting : server.parameters->own) take(setting.name);
  return names;
}

// The definitions of the called functions show which custom parameters have to be read.
void SessionTracker::ask_session(Server& server, uint32_t unknown) {
  const Traces& traces = server.left.asked = std::exchange(server.left.traces, {});
  References wanted = std::exchange(server.left.wanted, {});
  if ((traces.kinds & trace::function) != 0 && (server.client != nullptr || server.login)) {
    const References calls = references_to(traces.functions, has_utf8_session(server));
    wanted.insert(wanted.end(), calls.begin(), calls.end());
    if (!wanted.empty() && use<CatalogReader>().reads_definitions(server, std::move(wanted), unknown)) return;
  }
  send_check(server, unknown);
}

void SessionTracker::send_check(Server& server, uint32_t unknown) {
  const Traces& traces = server.left.asked;
  Pool& pool = *server.pool;
  SessionQuery::Request request;
  request.kinds = unknown;
  request.settings = traces.settings;
  request.lists_objects = server.client != nullptr && server.guard.active();
  Behavior called = std::exchange(server.left.calls.reached, {});
  if ((traces.kinds & trace::function) != 0) {
    if (called.may_change_parsing()) server.left.asked.kinds |= trace::parsing;
    // For a trigger or view whose statement is not known.
    if (server.catalog && server.catalog->last_survey().unnamed.may_leave_state())
      called.add({.settings = {}, .parameters = server.catalog->last_survey().unnamed.parameters});
    if (((traces.kinds | called.kinds) & trace::parsing) != 0) server.reset.plans = ResetState::kMixedPlans;
    request.kinds |= called.kinds & trace::irreversible;
    use<CatalogReader>().note_ddl(server, called.defines);
    if ((called.kinds & trace::sequence) != 0 && server.client != nullptr)
      use<SequenceValues>().note_call(*server.client);
  }
  if ((unknown & trace::prepared) != 0) server.reset.pipeline.forget_statements();
  request.catalogs = now() >= pool.access.plain_session_query_until;
  server.left.kept = server.parameters->own;
  if ((unknown & trace::settings) != 0) {
    request.settings = unlisted_settings(server, traces);
    if (server.start && server.start->superuser && pool.access.setting_functions) request.superuser = pool.user;
    std::erase_if(server.left.kept, [](const Setting& setting) { return setting.name != kUnlisted; });
    // The session may have settings that cannot be read: custom ones, and those that its current role may not see.
    Client* client = server.client;
    // Its client has left while the definitions were read.
    if (client == nullptr && !server.login) leave_behind(server, trace::settings);
    const uint32_t pins = client != nullptr ? client->session.pins : 0;
    if (((traces.kinds | pins) & (trace::settings | trace::function)) != 0 || tracking_of(pool) == Tracking::server) {
      // Another value each time, or the client would find its own older settings on a server that it had before.
      if (client != nullptr)
        server.left.kept = {
            {std::string(kUnlisted), std::to_string(client->id) + '.' + std::to_string(++client->session.unlisted)}};
      request.guesses = traces.guesses;
      for (const std::string& name : called.parameters) {
        pool.custom_parameters.learn(name);
        if (request.guesses.size() < CustomParameters::kMost && !pool.custom_parameters.names().contains(name))
          request.guesses.push_back(name);
      }
      request.guesses.insert(request.guesses.end(), pool.custom_parameters.names().begin(),
                             pool.custom_parameters.names().end());
      if (count_settings(server.parameters->own) > Traces::kMostSettings) request.guesses.clear();  // it stays pinned
    }
  }
  request.transaction_timeout =
      server.traits.has_transaction_timeout && (has_short_timeout(server.parameters->own, "transaction_timeout") ||
                                                std::ranges::count(traces.settings, "transaction_timeout") != 0);
  request.overrides = request.transaction_timeout || server.left.hinders_queries ||
                      has_short_timeout(server.parameters->own) ||
                      std::ranges::any_of(traces.settings, affects_plans) ||
                      std::ranges::any_of(server.parameters->own, affects_plans, &Setting::name);
  send_session_query(server, std::move(request));
}

// A query for a few names is prepared, because planning it takes longer than running it. It then appears in
// pg_prepared_statements, which is not worthwhile for an occasional SET.
void SessionTracker::send_session_query(Server& server, SessionQuery::Request request) {
  constexpr size_t kMostPrepared = 32, kFrequent = 100;
  const bool frequent = ++server.left.session_queries > kFrequent || (server.left.asked.kinds & trace::call) != 0;
  const bool small = frequent && (request.kinds & trace::settings) == 0 && !request.overrides;
  server.left.query = std::make_unique<SessionQuery>(std::move(request));
  want_input(server, true);  // also when its client reads slowly
  const std::string sql = server.left.query->sql();
  std::vector<std::string>& prepared = server.left.prepared_checks;
  const auto index = static_cast<size_t>(std::ranges::find(prepared, sql) - prepared.begin());
  if (!small || sql.empty() || server.client == nullptr || !server.client->rewrite || index == kMostPrepared)
    return use<InternalQueries>().start(server, InternalQuery::session, sql);
  const std::string name = "PGDBA_check_" + std::to_string(index);
  std::string messages;
  if (index == prepared.size()) {
    prepared.push_back(sql);
    wire::append_close(messages, 'S', name);
    wire::append_parse(messages, name, sql, {});
  }
  wire::append_bind(messages, "", name, {});
  wire::append_execute(messages, "");
  wire::append_sync(messages);
  use<InternalQueries>().start_messages(server, InternalQuery::session, messages);
}

// True: the query has failed, and has been sent in another form.
bool SessionTracker::retries(Server& server, const SessionQuery& query) {
  constexpr int kMostAttempts = 5;
  if (!query.failed) return false;
  server.left.prepared_checks.clear();
  SessionQuery::Request request = query.request();
  if (++request.attempts == kMostAttempts) return false;
  if (query.error_state == "57014") {
    request.overrides = server.left.hinders_queries = true;
  } else if (query.error_state.starts_with("42") && request.catalogs) {
    server.pool->access.plain_session_query_until = now() + PoolAccess::kRemembered;
    request.catalogs = false;
  } else if (query.error_state != "26000") {  // a function has deallocated it
    return false;
  }
  send_session_query(server, std::move(request));
  return true;
}

// The settings that the session has of its own, according to the result.
std::vector<Setting> SessionTracker::own_settings(Server& server, const SessionQuery& query) {
  std::map<std::string, std::string> own;
  for (const Setting& setting : std::exchange(server.left.kept, {})) own[setting.name] = setting.value;
  const std::string initial_role = server.start ? server.start->role : "none";
  for (const auto& [name, value, guessed] : query.values) {
    const auto index = parameters_.index_of(name);
    if (index && server.parameters->values[*index]) continue;
    if (ends_with_transaction(name)) continue;
    const bool unset = !value || value->empty();  // empty is what remains of another client's
    if (guessed && (!unset || std::ranges::count(query.request().guesses, name) == 0))
      server.pool->custom_parameters.learn(name);
    if (guessed && unset) continue;
    // SET SESSION AUTHORIZATION also changes the role, so that has to follow it in any case.
    const bool initial = (name == "role" && value == (own.contains("session_authorization") ? "none" : initial_role)) ||
                         (name == "session_authorization" && value == server.pool->user);
    own.erase(name);
    if (value && !initial) own[name] = *value;
  }
  // The query has set these itself, so it cannot tell a default from the same value of the session.
  const Traces& asked = server.left.asked;
  for (const auto& [name, value, initial] : query.overridden()) {
    const bool was_set =
        find_setting(server.parameters->own, name) != nullptr || std::ranges::count(asked.settings, name) != 0;
    own.erase(name);
    if (value != initial || (was_set && (asked.kinds & trace::resets) == 0)) own[name] = value;
  }
  std::vector<Setting> all;
  for (auto& [name, value] : own) all.push_back({name, std::move(value)});
  return all;
}

void SessionTracker::remember_objects(Client& client, const SessionQuery& query, uint32_t pins) const {
  Session& session = client.session;
  if ((pins & (trace::channel | trace::prepared)) == 0 || query.failed || !query.request().lists_objects)
    return session.objects.reset();
  // Objects that were created while recovery was off have unknown settings.
  const bool known = (client.server->left.asked.kinds & trace::parsing) == 0 && (session.objects || session.pins == 0);
  if (!session.objects) session.objects = std::make_unique<SessionObjects>();
  session.objects->update(query, known ? parameters_.parser_settings(*session.parameters)->hash : 0);
}

// The server has answered. Its client may have left meanwhile.
void SessionTracker::session_known(Server& server) {
  const std::unique_ptr<SessionQuery> query = std::move(server.left.query);
  if (retries(server, *query)) return;
  const SessionQuery::Request& request = query->request();
  Client* client = server.client;
  uint32_t pins =
      (client == nullptr ? 0 : client->session.pins & ~request.kinds) | (request.kinds & trace::irreversible);
  pins |= query->failed ? (request.kinds & kPins) | trace::settings : query->found;
  if (!query->failed) server.parameters = parameters_.with_own(server.parameters, own_settings(server, *query));
  if (client == nullptr) {
    if (server.login) return use<ServerVerifier>().add_to_pool(server);
    leave_behind(server, pins);
    if (server.being_canceled) return;  // CancelRequests::cancel_sent() recycles it
    return use<Assignment>().recycle(server);
  }
  if (count_settings(server.parameters->own) > Traces::kMostSettings) pins |= trace::settings;
  remember_objects(*client, *query, pins);
  if (client->session.signal_holds != 0) pins |= trace::signaled;
  if (!query->failed)
    client->session.parameters = parameters_.with_own(client->session.parameters, server.parameters->own);
  if ((pins & trace::prepared) == 0 && client->rewrite) {
    client->session.prepared_traces.reset();
    client->session.server_names = {};
    client->session.outdated_names = {};
  }
  if ((pins & trace::signaled) != 0 && client->session.signal_holds == 0) {  // released while the query was running
    count_pins(*client, pins);
    return ask_session(server, trace::signaled);
  }
  if (pins != 0) return pin(*client, pins);
  pin(*client, 0);
  use<Assignment>().release(server);
  if (!client->dead && !client->held.empty()) client->resume();
}

// A client has left these on the server. DISCARD ALL removes neither a library, a seed nor the size of temp_buffers,
// and after a failed query nothing is known.
void SessionTracker::leave_behind(Server& server, uint32_t kinds) {
  if (kinds == 0) return;
  server.left.unclean = true;
  if ((kinds & (trace::irreversible | trace::temporary | trace::signaled)) == 0) return;
  server.close_when_free = true;
  server.close_reason = "its session cannot be reset";
}

// A statement that would pin its client is refused before it runs: what a statement has done is never undone. If a
// function or a race pins a client beyond the limit, it stays pinned, and its server counts against the pool size.
bool SessionTracker::refuses(Client& client, const Traces& traces) const {
  Server& server = *client.server;
  const auto standby = std::pair<std::string, std::string>("in_hot_standby", "on");
  if ((traces.kinds & trace::writable) != 0 && client.pool->database->route == Route::replica &&
      std::ranges::count(server.reported, standby) == 0) {
    server.naming.refusal = {.severity = "ERROR",
                             .sqlstate = "25006",
                             .message = "cannot set transaction read-write mode on a connection for replica reads"};
    return true;
  }
  if (has_too_many_settings(client, traces) && !server.transaction.failed()) {
    static_assert(Traces::kMostSettings == 2000);
    server.naming.refusal = {.severity = "ERROR",
                             .sqlstate = "54000",
                             .message = "a session can set at most 2000 parameters through the pooler",
                             .hint = "Use a database entry with pool_mode=session."};
    return true;
  }
  if (traces.pins == 0 || client.session.pins != 0 || server.transaction.failed()) return false;
  if (settings_.refuse_pins) {
    server.naming.refusal = {
        .severity = "ERROR",
        .sqlstate = "0A000",
        .message = "this session would need a dedicated server connection, which session_pinning forbids",
        .hint = "Use a database entry with pool_mode=session."};
    return true;
  }
  const std::string_view full =
      pinned_servers(*client.pool) < use<Connector>().max_pinned(*client.pool)
          ? take_pin_slot(client, ledger_)
          : "this session needs a dedicated server connection, and the pool has reached max_pinned_servers";
  if (full.empty()) return false;
  server.naming.refusal = {.severity = "ERROR",
                           .sqlstate = "53300",
                           .message = full,
                           .hint = "SHOW PINS on the pooler's console lists the pinned clients."};
  return true;
}

void SessionTracker::count_pins(Client& client, uint32_t pins) const {
  Pool& pool = *client.pool;
  if (pins == 0) return_pin_slot(client, ledger_);
  if ((std::exchange(client.session.pins, pins) != 0) == (pins != 0)) return;
  const int change = pins != 0 ? 1 : -1;
  pool.pinned += change;
  if (pool.share != nullptr) pool.share->pinned += change;
  client.session.pinned_at = now();
}

// The client keeps its server, because of these; none: no longer.
void SessionTracker::pin(Client& client, uint32_t pins) {
  Pool& pool = *client.pool;
  const uint32_t before = client.session.pins;
  count_pins(client, pins);
  if (pins == 0) return;
  // A function has pinned it, which could not be refused in advance.
  if (const std::string_view full = (pins & kPins) != 0 ? take_pin_slot(client, ledger_) : ""; !full.empty())
    return client.close({.sqlstate = "53300", .text = full});
  if (before == 0) {
    if (client.server != nullptr) client.server->left.texts.recorded = true;  // the survey can change meanwhile
    const bool allowed = !settings_.refuse_pins && pinned_servers(pool) <= use<Connector>().max_pinned(pool);
    host_.log(allowed ? LogLevel::info : LogLevel::warning, &client, "pinned to its server: " + pins_text(pins));
    pool.wake();
  }
  want_input(client, true);
  client.resume();
}

}  // namespace pgdba::pool
