#include "pool/login/login_checks.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/text.h"
#include "pool/connection/text_search_config.h"
#include "pool/pools/login_failures.h"
#include "pool/session/placeholders.h"
#include "wire/pg_build.h"

namespace pgdba::pool {

namespace {

// In a cluster, a server that does not answer may be a primary that has just failed, which must not hold up logins.
constexpr Micros kLongestLoginWait = 3s, kLongestClusterLoginWait = 200ms;
constexpr std::string_view kOutdated = "the defaults of its role or database have changed";

bool repeats_a_name(const Client& client) {
  const auto tracked =
      std::ranges::count_if(client.startup->values, [](const auto& value) { return value.has_value(); });
  return client.greeting.packet.size() > client.startup->own.size() + static_cast<size_t>(tracked);
}

// PostgreSQL accepts any bytes in this startup parameter, but not in a literal. Version 16 changed their replacement.
std::string clean_application_name(const Server& server, std::string_view name) {
  const bool escapes =
      std::ranges::any_of(server.reported, [](const auto& each) { return each.first == "scram_iterations"; });
  std::string clean;
  for (const char c : name)
    clean += is_plain({&c, 1}) ? std::string(1, c)
             : escapes         ? fmt::format("\\x{:02x}", static_cast<unsigned char>(c))
                               : "?";
  return clean;
}

// PostgreSQL applies them in order, with the privileges of the login.
std::string startup_sql(const Server& server, const std::vector<Setting>& packet) {
  std::string settings, identity, last;
  const auto is_date_style = [](const Setting& each) { return iequals(each.name, "datestyle"); };
  if (!server.start->date_style.empty() && std::ranges::any_of(packet, is_date_style))
    settings = "SET DateStyle=" + string_literal(server.start->date_style) + ';';
  const bool functions = server.pool->access.setting_functions;
  // PostgreSQL applies the defaults of the role and the database after the packet.
  const auto is_config = [](const Setting& each) { return iequals(each.name, kTextSearchConfig); };
  if (functions && server.start->quotes_all && std::ranges::any_of(packet, is_config))
    settings += "SET LOCAL quote_all_identifiers=off;";
  for (Setting each : packet) {
    const std::string name = lower(each.name);
    if (name == "default_transaction_read_only" && server.pool->database->route == Route::replica) continue;
    if (name == "application_name") each.value = clean_application_name(server, each.value);
    // exit_on_error would turn the error about a later parameter into the loss of the server, and a
    // short statement_timeout could cause one.
    std::string& part = name == "exit_on_error" || name == "statement_timeout" ? last
                        : is_identity(name)                                    ? identity
                                                                               : settings;
    part += set_statement(each, false, functions, true) + ';';
    if (name == kTextSearchConfig && functions) part += server.login_query->text_search_config_sql();
  }
  const bool default_role =
      server.start->role != "none" && std::ranges::none_of(server.start->parameters.own, is_identity, &Setting::name);
  const std::string sql = (default_role ? "SET ROLE NONE;" + settings + "RESET ROLE;" : settings) + identity + last;
  return sql.empty() ? sql : "SET LOCAL exit_on_error=off;" + sql;  // it can also be a default of the role
}

// A new client receives the server's ParameterStatus values, which an unnoticed SET of another client can have changed.
// Returns the server's parameters, in that case with settings that make the next query reset all others too.
Parameters parameters_to_replace(ParameterSpace& space, const Server& server) {
  const auto is_initial = [&](const auto& each) {
    return space.index_of(each.first) || std::ranges::count(server.pool->welcome.reported, each) != 0;
  };
  if (std::ranges::all_of(server.reported, is_initial)) return server.parameters;
  return space.with_own(server.parameters, {{std::string(kUnlisted), "?"}, {"role", "?"}});
}

Parameters with_stored_config(ParameterSpace& space, const Parameters& parameters, const std::string& config) {
  if (config.empty()) return parameters;
  std::vector<Setting> own = parameters->own;
  own.push_back({std::string(kTextSearchConfig), config});
  return space.with_own(parameters, std::move(own));
}

}  // namespace

LoginQuery LoginChecks::new_query(const Pool& pool) const {
  return {pool.user, pool.database->server_name, pool.access.catalogs(now())};
}

void LoginChecks::probe(Server& server) {
  server.login_query = std::make_unique<LoginQuery>(new_query(*server.pool));
  server.start_query(InternalQuery::login,
                     std::string(kReadCommitted) + server.login_query->sql() + server.login_query->start_sql());
}

// The startup parameters are applied to the state in which the server began: a value such as DateStyle = 'ISO' takes
// its other half from the current one.
void LoginChecks::start(Server& server, const Client& client) {
  ParameterSpace& space = parameters_;
  const Parameters initial = space.intern(server.start->parameters);
  server.login_query = std::make_unique<LoginQuery>(new_query(*server.pool));
  LoginQuery& query = *server.login_query;
  query.wanted = space.overlay_known(initial, space.unreported_as_own(initial, client.startup));
  if (server.pool->database->route == Route::replica)
    query.wanted = space.without(query.wanted, "default_transaction_read_only");
  std::string sql = query.sql(&server.login_statement);
  const Parameters current = settings_.reset_servers ? parameters_to_replace(space, server) : server.parameters;
  // A privilege may have been revoked since the server accepted the same parameters.
  if (current != query.wanted || client.greeting.unchecked || repeats_a_name(client) ||
      ParameterSpace::may_fail(*initial, *query.wanted))
    sql = server.settings_sql(current, initial) + sql + startup_sql(server, client.greeting.packet);
  if (server.client != nullptr) server.client->want_input(false);
  server.start_query(InternalQuery::login, sql.insert(0, kReadCommitted));
}

void LoginChecks::check_before_first_statement(Server& server) {
  start(server, *server.client);
}

// Also returns whether the spelling of all values is known.
std::pair<Parameters, bool> LoginChecks::in_known_spelling(const Pool& pool, Parameters startup) const {
  ParameterSpace& space = parameters_;
  bool all = true;
  for (size_t i = 0; i < space.names().size(); ++i) {
    const std::optional<std::string>& initial = pool.welcome.defaults->values[i];
    if (!startup->values[i] || !initial || startup->values[i] == initial || space.names()[i] == "application_name")
      continue;
    const auto found = pool.welcome.spellings.find({i, *startup->values[i]});
    if (found == pool.welcome.spellings.end())
      all = false;
    else
      startup = space.with(startup, i, found->second);
  }
  return {startup, all};
}

void LoginChecks::learn_spellings(const Server& server, const Client& client) const {
  constexpr size_t kMost = 256;
  auto& spellings = server.pool->welcome.spellings;
  if (spellings.size() >= kMost) spellings.clear();
  for (size_t i = 0; i < client.startup->values.size(); ++i) {
    const auto &given = client.startup->values[i], &reported = server.parameters->values[i];
    if (given && reported && parameters_.names()[i] != "application_name") spellings[{i, *given}] = *reported;
  }
}

void LoginChecks::serve_logins(Pool& pool) {
  if (pool.logins.empty() || !pool.welcome.known) return;
  const auto checks = [](const Server& server) {
    return server.internal_query == InternalQuery::login && !server.login;
  };
  const bool checking = std::ranges::any_of(pool.busy, checks);
  const bool usable = checks_logins(pool) && may_assign(pool);
  const auto idle =
      std::ranges::find_if(pool.idle, [](const Server& server) { return server.start && !server.close_when_free; });
  if (usable && !checking && idle != pool.idle.end()) {
    if (idle->catalog.reads_for_login(pool.logins.front().greeting)) {
      idle->query_started();
      return publish(pool);
    }
    // One query serves all clients that have connected by now with the same startup parameters.
    const Client& first = pool.logins.front();
    for (Client& client : pool.logins)
      client.greeting.checked_by = client.greeting.packet == first.greeting.packet ? idle->id : 0;
    start(*idle, first);
    return publish(pool);
  }
  while (usable && !checking && !pool.idle.empty() && pool.idle.front().close_when_free)
    pool.idle.front().close(pool.idle.front().close_reason);  // which opens another one
  const auto queried = [](const Server& server) {
    return server.internal_query == InternalQuery::session || server.internal_query == InternalQuery::catalog;
  };
  // After PostgreSQL has refused a connection, the next attempt decides the login.
  const bool retries = pool.failure && pool.failure->from_server && !pool.failure->sqlstate.starts_with("57P") &&
                       (!may_be_failover(pool, *pool.failure) || pool.failure->of_replica) &&
                       (pool.assigned.empty() || pool.connecting > 0 || !pool.busy.empty());
  const bool expected = checking || retries || std::ranges::any_of(pool.assigned, queried) ||
                        (!pool.failure && (pool.connecting > 0 || pool.asked || !pool.busy.empty()));
  const bool lost_all = losses_of(pool) != 0 && pool.servers == pool.connecting && !pool.asked;
  const Micros longest = pool.database->route == Route::fixed ? kLongestLoginWait : kLongestClusterLoginWait;
  while (!pool.logins.empty()) {
    Client& client = pool.logins.front();
    // Drivers interpret values such as DateStyle at login, so an unknown spelling is worth waiting for a busy server.
    const auto [startup, known] = in_known_spelling(pool, client.startup);
    const bool waits = expected || (!known && !client.session_mode && !pool.assigned.empty());
    if (usable && waits && !lost_all && !over(client.request_at, now(), expected ? longest : kLongestClusterLoginWait))
      break;
    pool.logins.pop_front();
    client.startup = startup;
    client.greeting.unchecked = checks_logins(pool);
    use<Admission>().complete_login(client, {});
  }
  publish(pool);
}

bool LoginChecks::retries_with_less_access(Server& server, const LoginQuery& query) {
  const std::string_view state = query.error_state;
  const bool denied = state.starts_with("42") || state.starts_with("0A") || state.starts_with("3F");
  return !query.answered() && denied && server.pool->access.reduce(now());
}

// A startup parameter such as DateStyle = 'ISO' takes its other half from the configuration file, not from the role's
// default. Only a connection with an empty DateStyle in its startup packet shows that value. False: another connection
// has to replace this one.
bool LoginChecks::learn_date_style(Server& server, const LoginQuery& query) const {
  constexpr Micros kLifetime = 60s;
  ConfiguredDateStyle& known = server.pool->date_style;
  if (server.login->reads_date_style) {
    const std::string* value = parameters_.value_of(*server.parameters, "DateStyle");
    known = {value != nullptr ? *value : "", now() + kLifetime.count()};
    return false;
  }
  if (!query.has_default("DateStyle")) return true;
  known.wanted = now() >= known.valid_until;
  server.start->date_style = known.value;
  return !known.wanted;
}

LoginChecks::Next LoginChecks::probe_answered(Server& server, const LoginQuery& query) {
  if (retries_with_less_access(server, query)) {
    probe(server);
    return Next::wait;
  }
  if (!query.answered()) {
    server.close_reason = "could not read the role's defaults: " + query.error_message;
    return Next::fail;
  }
  server.start = std::make_unique<SessionStart>();
  query.read_start(*server.start);
  server.arrival.capacity = query.capacity(server.key.pid);
  server.hinders_queries = query.has_planner_default() || query.has_serializable_default();
  server.start->quotes_all = query.has_default("quote_all_identifiers");
  const Database& database = *server.pool->database;
  const size_t cluster = database.route == Route::fixed ? std::hash<std::string>{}(server.address) : 0;
  if (!database.forced_user) server.role = {query.role(), static_cast<uint32_t>(cluster)};
  server.pool->access.setting_functions = query.may_call_setting_functions();
  const bool confirmed = server.pool->defaults.confirm(server.start->fingerprint, server.connected_at, now());
  const bool complete = learn_date_style(server, query);
  retire_outdated(*server.pool, server.start->fingerprint);
  if (confirmed && complete) return Next::accept;
  server.pool->times.crowded_at = now();  // its backend counts against connection limits until it has exited
  server.close("it has only read the defaults of its role and database");
  return Next::wait;
}

void LoginChecks::retire_outdated(Pool& pool, const std::string& fingerprint) {
  pool.reads.outdated = !pool.reads.fingerprint.empty() && pool.reads.fingerprint != fingerprint;
  std::vector<Server*> outdated;
  for (ServerList* list : {&pool.idle, &pool.assigned, &pool.busy}) {
    for (Server& server : *list) {
      const bool kept = server.client != nullptr && (server.client->session_mode || server.client->session.pins() != 0);
      if (!server.start || server.start->fingerprint == fingerprint || server.login) continue;
      server.outdated = true;
      if (!kept) outdated.push_back(&server);  // server_fast_close must not end a session for this
    }
  }
  for (Server* server : outdated) server->close_later(kOutdated);
  if (!outdated.empty()) pool.times.crowded_at = now();
  for (Server* server : outdated) server->retire(kOutdated);
}

LoginChecks::Next LoginChecks::answered(Server& server) {
  const std::unique_ptr<LoginQuery> query = std::move(server.login_query);
  if (query->answered()) server.pool->idle_timeout = query->idle_timeout;
  if (server.login) return probe_answered(server, *query);
  Pool& pool = *server.pool;
  if (!query->answered()) server.login_statement.forget();
  std::optional<LoginRefusal> refusal = query->answered() ? query->refusal() : std::nullopt;
  if (query->answered() && query->error_state.empty())
    server.parameters = parameters_.with_own(
        server.parameters, with_stored_config(parameters_, query->wanted, query->text_search_config)->own);
  if (query->answered() && !refusal) {
    pool.access.setting_functions = query->may_call_setting_functions();
    pool.defaults.note(query->fingerprint(), now());
    retire_outdated(pool, query->fingerprint());
    if (server.is_caused_by_earlier_client(query->error_message)) {
      server.outdated = true;
      server.close_later("its temp_buffers cannot be changed");
    }
    if (!query->error_state.empty() && !server.outdated) refusal = {query->error_state, query->error_message};
  } else if (!query->answered() && !retries_with_less_access(server, *query)) {
    server.close_later("login check failed: " + query->error_message);
  }
  const bool passed = query->answered() && !refusal && !server.outdated;
  const auto is_checked_again = [&](Client& client) {
    const std::string notice =
        server.has_served ? drop_startup_placeholder(client, query->error_state, query->error_message) : "";
    if (!notice.empty()) client.send(notice);
    return !notice.empty();
  };
  if (Client* client = server.client) {
    if (refusal && is_checked_again(*client)) return Next::requeue;
    if (refusal) client->close({.sqlstate = refusal->sqlstate, .text = refusal->message});
    if (passed) finish(server, *client, *query);
    return refusal ? Next::wait : passed && !held(pool) ? Next::resume : Next::requeue;
  }
  std::vector<Client*> clients;
  for (Client& client : pool.logins) {
    if (std::exchange(client.greeting.checked_by, 0) == server.id && (passed || (refusal && !is_checked_again(client))))
      clients.push_back(&client);
  }
  for (Client* client : clients) {
    client->unlink();
    if (refusal)
      client->close({.sqlstate = refusal->sqlstate, .text = refusal->message});
    else
      finish(server, *client, *query);
  }
  return Next::idle;
}

// The client receives the parameters in PostgreSQL's spelling: all at login, or else those that differ from its
// greeting.
void LoginChecks::finish(Server& server, Client& client, const LoginQuery& query) {
  const bool greeted = client.state != ClientState::welcome;
  std::string bytes;
  for (const auto& [name, value] : server.reported) {
    const std::string* told = greeted ? parameters_.value_of(*client.parameters, name) : nullptr;
    const auto& welcome = server.pool->welcome.reported;
    const bool same = told != nullptr ? *told == value : std::ranges::count(welcome, std::pair(name, value)) != 0;
    if (!greeted || !same || client.greeting.unproved) wire::append_parameter_status(bytes, name, value);
  }
  if (host_.logs_debug()) log_login_settings(server, client, server.pool->welcome.defaults);
  client.parameters = server.parameters;
  client.role = server.role;
  learn_spellings(server, client);
  client.startup = parameters_.unreported_as_own(server.parameters, client.startup);
  client.startup = with_stored_config(parameters_, client.startup, query.text_search_config);
  respell_startup(client);
  client.greeting.unchecked = client.greeting.unproved = false;
  client.greeting.version = server.pool->welcome.version;
  if (greeted) {
    client.greeting.packet = std::vector<Setting>();
    if (!bytes.empty()) client.send(bytes);
    return;
  }
  client.state = ClientState::idle;
  use<Admission>().send_ready(client, std::move(bytes));
}

}  // namespace pgdba::pool
