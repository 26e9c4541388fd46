#include "pool/session/session_tracker.h"

#include <algorithm>
#include <map>
#include <set>
#include <utility>

#include "base/text.h"
#include "pool/sql/parser_dependence.h"
#include "wire/pg_build.h"
#include "wire/pg_frame.h"
#include "wire/pg_parse.h"

namespace pgdba::pool {

namespace {

size_t count_settings(const std::vector<Setting>& own) {
  return own.size() - (find_setting(own, kUnlisted) != nullptr ? 1 : 0);
}

}  // namespace

// Whether the statement would add a parameter beyond the limit.
bool SessionTracker::has_too_many_settings(const Traces& traces) const {
  const std::vector<Setting>& own = client().parameters->own;
  const std::vector<std::string>& earlier = state_.traces().settings;
  if (traces.settings.empty() || own.size() + earlier.size() + traces.settings.size() <= Traces::kMostSettings)
    return false;
  std::set<std::string_view> names(earlier.begin(), earlier.end());
  for (const Setting& setting : own) names.insert(setting.name);
  names.erase(kUnlisted);
  const size_t before = names.size();
  names.insert(traces.settings.begin(), traces.settings.end());
  return names.size() > std::max(before, Traces::kMostSettings);
}

// What a text on its way may leave is asked for when its transaction has ended.
bool SessionTracker::suspect(Traces traces, const References* references) {
  // Whatever else has run a prepared statement, it is known before DEALLOCATE lets the server go.
  if (session().prepared_traces_ && (traces.kinds & (trace::executes | trace::releases)) != 0) {
    traces.add(*session().prepared_traces_);
    references = nullptr;
  }
  // The arguments of EXECUTE are not examined, and can be the name for a local set_config().
  if ((traces.kinds & trace::executes) != 0 && (traces.kinds & trace::path) != 0) traces.kinds |= parser_kinds("all");
  if ((traces.kinds & trace::deallocates) != 0 && client().rewrite) server_.hold_until_answered();
  if ((traces.kinds & trace::function) != 0)
    calls_.resolve(traces, (traces.kinds & trace::prepared) == 0 ? references : nullptr);
  if ((traces.kinds & trace::parsing) != 0) state_.mix_plans();
  for (const std::string& name : traces.settings) state_.sessions().custom_parameters.learn(name);
  if ((traces.kinds & trace::settings) != 0)
    traces.settings.insert(traces.settings.end(), traces.guesses.begin(), traces.guesses.end());
  if (std::any_of(traces.settings.begin(), traces.settings.end(), moves_names)) traces.kinds |= trace::path;
  if (!traces.settings.empty()) traces.kinds |= trace::sets;
  // Servers report these by themselves.
  std::erase_if(traces.settings, [&](const std::string& name) {
    const auto index = space().index_of(name);
    return index && server_.parameters->values[*index];
  });
  if (traces.settings.empty()) traces.kinds &= ~trace::setting;
  for (const std::string& name : traces.settings) {
    if (!never_refused(name) && !is_identity(name)) traces.kinds |= trace::listed;
  }
  if ((traces.kinds & trace::prepared) != 0) {
    session().add_prepared_traces(traces);
    session().prepared_traces_->kinds &= ~(trace::prepared | trace::sequence);
  }
  sequences_.note_traces(traces);
  if ((traces.kinds & trace::snapshot) != 0 && is_for_readers(pool())) announce().snapshot = true;
  if ((traces.kinds & (trace::temporary | trace::function)) == trace::temporary && !temp_buffers_) {
    const std::string* size = find_setting(client().parameters->own, "temp_buffers");
    temp_buffers_ = size != nullptr ? *size : "";
    state_.sessions().has_used_temp_tables = true;
  }
  // A function can run RESET too. Only pg_show_all_settings() tells that from a SET.
  const bool may_reset = (traces.kinds & trace::function) != 0 && pool().access.setting_functions;
  state_.save_parameters();
  if (may_reset || !traces.reset_names.empty() || !traces.resets.empty()) state_.set_needs_restore(true);
  if (!settings().give_way) traces.databases.clear();
  for (const std::string& database : traces.databases) announce().databases.push_back(database);
  state_.add(traces);
  // PostgreSQL resolves names again when a session creates its temporary schema, which a used server may already have.
  return (traces.pins & ~session().pins() & trace::temporary) != 0;
}

// The same for a Bind, whose values may hold the name of a setting.
bool SessionTracker::suspect_bound(Traces traces, const References* references, std::string_view values) {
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
  const bool reparses = suspect(std::move(traces), references);
  if (state_.has(trace::function)) calls_.suspect_ddl(mentions_ddl(values));
  return reparses;
}

// With pg_temp in search_path a table may be temporary without saying so; where it comes first, even that of a SELECT
// INTO.
bool SessionTracker::may_be_temporary() const {
  const uint32_t seen = state_.traces().kinds;
  const bool creates = (seen & trace::creates) != 0;
  if (creates && (seen & (trace::path | trace::settings)) != 0) return true;
  const std::string* path = space().value_of(*client().parameters, "search_path");
  const size_t at = path == nullptr ? std::string::npos : path->find("pg_temp");
  return at != std::string::npos && (creates || at <= 1);
}

uint32_t SessionTracker::unknown_state() const {
  if (client().tracking == Tracking::off) return 0;
  const uint32_t seen = state_.traces().kinds;
  const uint32_t possible = (seen & kPins) | state_.traces().checks;
  if (client().tracking == Tracking::server) return trace::settings | trace::objects | possible;
  if ((seen & trace::function) != 0)
    return trace::settings | trace::temporary | possible | (session().pins() & trace::objects);
  uint32_t unknown = possible | (seen & (trace::setting | trace::settings));
  if ((seen & trace::resets) != 0 && !client().parameters->own.empty()) unknown |= trace::settings;
  if ((seen & trace::listed) != 0) unknown |= trace::settings;
  if ((seen != 0 || !client().parameters->own.empty()) && (session().pins() & trace::temporary) == 0 &&
      may_be_temporary())
    unknown |= trace::temporary;
  if ((seen & trace::releases) != 0) unknown |= session().pins() & trace::objects;
  // The last query had no answer.
  return (session().pins() & trace::settings) != 0 ? unknown | trace::settings | (session().pins() & trace::objects)
                                                   : unknown;
}

// What PostgreSQL does not list among the settings of a session, as far as the names are known.
std::vector<std::string> SessionTracker::unlisted_settings(const Traces& traces) const {
  std::vector<std::string> names{"session_authorization", "role"};
  std::set<std::string_view> taken;
  const auto take = [&](const std::string& name) {
    if (name.find('.') != std::string::npos && taken.insert(name).second) names.push_back(name);
  };
  for (const std::string& name : traces.settings) take(name);
  for (const std::string& name : space().names()) take(name);
  for (const Setting& setting : server_.parameters->own) take(setting.name);
  return names;
}

// The definitions of the called functions show which custom parameters have to be read.
void SessionTracker::check(uint32_t unknown, bool lists_objects) {
  unknown_ = unknown;
  lists_objects_ = lists_objects;
  for_client_ = server_.frontend != nullptr;
  if (for_client_) client().want_input(false);
  const Traces& traces = asked_ = state_.take_traces();
  References wanted = calls_.take_wanted();
  if ((traces.kinds & trace::function) != 0) {
    const References calls = references_to(traces.functions, server_.has_utf8_session());
    wanted.insert(wanted.end(), calls.begin(), calls.end());
    if (!wanted.empty() && state_.catalog.reads_definitions(std::move(wanted))) return;
  }
  send_check();
}

void SessionTracker::send_check() {
  const uint32_t unknown = unknown_;
  const Traces& traces = asked_;
  SessionQuery::Request request;
  request.kinds = unknown;
  request.settings = traces.settings;
  request.lists_objects = server_.frontend != nullptr && lists_objects_;
  Behavior called = state_.catalog.take_reached();
  if ((traces.kinds & trace::function) != 0) {
    if (called.may_change_parsing()) asked_.kinds |= trace::parsing;
    // For a trigger or view whose statement is not known.
    if (const auto& catalog = state_.catalog.attached(); catalog && catalog->last_survey().unnamed.may_leave_state())
      called.add({.settings = {}, .parameters = catalog->last_survey().unnamed.parameters});
    if (((traces.kinds | called.kinds) & trace::parsing) != 0) state_.mix_plans();
    request.kinds |= called.kinds & trace::irreversible;
    state_.catalog.note_ddl(called.defines);
    if ((called.kinds & trace::sequence) != 0 && server_.frontend != nullptr) sequences_.note_call();
  }
  if ((unknown & trace::prepared) != 0) reset_.forget_statements();
  request.catalogs = now() >= pool().access.plain_session_query_until;
  kept_ = server_.parameters->own;
  if ((unknown & trace::settings) != 0) {
    request.settings = unlisted_settings(traces);
    if (server_.start && server_.start->superuser && pool().access.setting_functions) request.superuser = pool().user;
    std::erase_if(kept_, [](const Setting& setting) { return setting.name != kUnlisted; });
    // The session may have settings that cannot be read: custom ones, and those that its current role may not see.
    const bool has_client = server_.frontend != nullptr;
    if (for_client_ && !has_client) leave_behind(trace::settings);  // it has left while the definitions were read
    const uint32_t pins = has_client ? session().pins() : 0;
    if (((traces.kinds | pins) & (trace::settings | trace::function)) != 0 || tracking_of(pool()) == Tracking::server) {
      // Another value each time, or the client would find its own older settings on a server that it had before.
      if (has_client)
        kept_ = {{std::string(kUnlisted), std::to_string(client().id) + '.' + std::to_string(++session().unlisted_)}};
      request.guesses = traces.guesses;
      for (const std::string& name : called.parameters) {
        state_.sessions().custom_parameters.learn(name);
        if (request.guesses.size() < CustomParameters::kMost &&
            !state_.sessions().custom_parameters.names().contains(name))
          request.guesses.push_back(name);
      }
      request.guesses.insert(request.guesses.end(), state_.sessions().custom_parameters.names().begin(),
                             state_.sessions().custom_parameters.names().end());
      if (count_settings(server_.parameters->own) > Traces::kMostSettings) request.guesses.clear();  // it stays pinned
    }
  }
  request.transaction_timeout =
      server_.traits.has_transaction_timeout && (has_short_timeout(server_.parameters->own, "transaction_timeout") ||
                                                 std::ranges::count(traces.settings, "transaction_timeout") != 0);
  request.overrides = request.transaction_timeout || server_.hinders_queries ||
                      has_short_timeout(server_.parameters->own) ||
                      std::ranges::any_of(traces.settings, affects_plans) ||
                      std::ranges::any_of(server_.parameters->own, affects_plans, &Setting::name);
  send_session_query(std::move(request));
}

// A query for a few names is prepared, because planning it takes longer than running it. It then appears in
// pg_prepared_statements, which is not worthwhile for an occasional SET.
void SessionTracker::send_session_query(SessionQuery::Request request) {
  constexpr size_t kMostPrepared = 32, kFrequent = 100;
  const bool frequent = ++session_queries_ > kFrequent || (asked_.kinds & trace::call) != 0;
  const bool small = frequent && (request.kinds & trace::settings) == 0 && !request.overrides;
  query_ = std::make_unique<SessionQuery>(std::move(request));
  server_.want_input(true);  // also when its client reads slowly
  const std::string sql = query_->sql();
  std::vector<std::string>& prepared = prepared_checks_;
  const auto index = static_cast<size_t>(std::ranges::find(prepared, sql) - prepared.begin());
  if (!small || sql.empty() || server_.frontend == nullptr || !client().rewrite || index == kMostPrepared)
    return server_.send_query(InternalQuery::session, sql);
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
  server_.send_messages(InternalQuery::session, messages);
}

// True: the query has failed, and has been sent in another form.
bool SessionTracker::retries(const SessionQuery& query) {
  constexpr int kMostAttempts = 5;
  if (!query.failed) return false;
  prepared_checks_.clear();
  SessionQuery::Request request = query.request();
  if (++request.attempts == kMostAttempts) return false;
  if (query.error_state == "57014") {
    request.overrides = server_.hinders_queries = true;
  } else if (query.error_state.starts_with("42") && request.catalogs) {
    pool().access.plain_session_query_until = now() + PoolAccess::kRemembered;
    request.catalogs = false;
  } else if (query.error_state != "26000") {  // a function has deallocated it
    return false;
  }
  send_session_query(std::move(request));
  return true;
}

// The settings that the session has of its own, according to the result.
std::vector<Setting> SessionTracker::own_settings(const SessionQuery& query) {
  std::map<std::string, std::string> own;
  for (const Setting& setting : std::exchange(kept_, {})) own[setting.name] = setting.value;
  const std::string initial_role = server_.start ? server_.start->role : "none";
  for (const auto& [name, value, guessed] : query.values) {
    const auto index = space().index_of(name);
    if (index && server_.parameters->values[*index]) continue;
    if (ends_with_transaction(name)) continue;
    const bool unset = !value || value->empty();  // empty is what remains of another client's
    if (guessed && (!unset || std::ranges::count(query.request().guesses, name) == 0))
      state_.sessions().custom_parameters.learn(name);
    if (guessed && unset) continue;
    // SET SESSION AUTHORIZATION also changes the role, so that has to follow it in any case.
    const bool initial = (name == "role" && value == (own.contains("session_authorization") ? "none" : initial_role)) ||
                         (name == "session_authorization" && value == pool().user);
    own.erase(name);
    if (value && !initial) own[name] = *value;
  }
  // The query has set these itself, so it cannot tell a default from the same value of the session.
  const Traces& asked = asked_;
  for (const auto& [name, value, initial] : query.overridden()) {
    const bool was_set =
        find_setting(server_.parameters->own, name) != nullptr || std::ranges::count(asked.settings, name) != 0;
    own.erase(name);
    if (value != initial || (was_set && (asked.kinds & trace::resets) == 0)) own[name] = value;
  }
  std::vector<Setting> all;
  for (auto& [name, value] : own) all.push_back({name, std::move(value)});
  return all;
}

void SessionTracker::remember_objects(const SessionQuery& query, uint32_t pins) const {
  if ((pins & (trace::channel | trace::prepared)) == 0 || query.failed || !query.request().lists_objects)
    return session().objects_.reset();
  // Objects that were created while recovery was off have unknown settings.
  const bool known = (asked_.kinds & trace::parsing) == 0 && (session().objects_ || session().pins() == 0);
  if (!session().objects_) session().objects_ = std::make_unique<SessionObjects>();
  session().objects_->update(query, known ? space().parser_settings(*client().parameters)->hash : 0);
}

std::optional<uint32_t> SessionTracker::answered() {
  const std::unique_ptr<SessionQuery> query = std::move(query_);
  if (retries(*query)) return std::nullopt;
  const SessionQuery::Request& request = query->request();
  uint32_t pins =
      (server_.frontend == nullptr ? 0 : session().pins() & ~request.kinds) | (request.kinds & trace::irreversible);
  pins |= query->failed ? (request.kinds & kPins) | trace::settings : query->found;
  if (!query->failed) server_.parameters = space().with_own(server_.parameters, own_settings(*query));
  if (server_.frontend == nullptr) return pins;
  if (count_settings(server_.parameters->own) > Traces::kMostSettings) pins |= trace::settings;
  remember_objects(*query, pins);
  if (session().may_be_signaled()) pins |= trace::signaled;
  if (!query->failed) client().parameters = space().with_own(client().parameters, server_.parameters->own);
  if ((pins & trace::prepared) == 0 && client().rewrite) session().prepared_traces_.reset();
  return pins;
}

// A client has left these on the server. DISCARD ALL removes neither a library, a seed nor the size of temp_buffers,
// and after a failed query nothing is known.
void SessionTracker::leave_behind(uint32_t kinds) {
  if (kinds == 0) return;
  unclean_ = true;
  if ((kinds & (trace::irreversible | trace::temporary | trace::signaled)) == 0) return;
  server_.close_later("its session cannot be reset");
}

bool SessionTracker::refuses(const Traces& traces) const {
  const auto standby = std::pair<std::string, std::string>("in_hot_standby", "on");
  if ((traces.kinds & trace::writable) != 0 && pool().database->route == Route::replica &&
      std::ranges::count(server_.reported, standby) == 0) {
    server_.refusal = {.severity = "ERROR",
                       .sqlstate = "25006",
                       .message = "cannot set transaction read-write mode on a connection for replica reads"};
    return true;
  }
  if (has_too_many_settings(traces) && !server_.transaction.failed()) {
    static_assert(Traces::kMostSettings == 2000);
    server_.refusal = {.severity = "ERROR",
                       .sqlstate = "54000",
                       .message = "a session can set at most 2000 parameters through the pooler",
                       .hint = "Use a database entry with pool_mode=session."};
    return true;
  }
  return false;
}

}  // namespace pgdba::pool
