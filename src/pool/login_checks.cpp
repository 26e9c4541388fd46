#include "pool/login_checks.h"

#include <algorithm>
#include <utility>

#include "pool/core.h"
#include "pool/relay_text.h"
#include "pool/server_login.h"
#include "wire/pg_build.h"

namespace pgdba::pool {

namespace {

// In a cluster, a server that does not answer may be a primary that has just failed, which must not hold up logins.
constexpr Micros kLongestLoginWait = 1s, kLongestClusterLoginWait = 200ms;
constexpr std::string_view kOutdated = "the defaults of its role or database have changed";

}  // namespace

LoginQuery LoginChecks::new_query(const Pool& pool) const {
  return {pool.user, pool.database->server_name, pool.access.catalogs(core_.now_)};
}

void LoginChecks::probe(Server& server) {
  server.login_query = std::make_unique<LoginQuery>(new_query(*server.pool));
  core_.start_chore(server, Chore::login, server.login_query->sql() + LoginQuery::start_sql());
}

// The startup parameters are applied to the state in which the server began: a value such as DateStyle = 'ISO' takes
// its other half from the current one.
void LoginChecks::start(Server& server, const Parameters& startup) {
  ParameterSpace& space = core_.parameters_;
  const Parameters initial = space.intern(server.start->parameters);
  server.login_query = std::make_unique<LoginQuery>(new_query(*server.pool));
  LoginQuery& query = *server.login_query;
  query.wanted = space.overlay_known(initial, space.unreported_as_own(initial, startup));
  if (server.pool->database->route == Route::replica)
    query.wanted = space.without(query.wanted, "default_transaction_read_only");
  std::string sql = query.sql();
  if (server.parameters != query.wanted)
    sql = settings_sql(space, server, server.parameters, initial) + sql +
          settings_sql(space, server, initial, query.wanted);
  if (server.client != nullptr) core_.want_input(*server.client, false);
  core_.start_chore(server, Chore::login, sql);
}

void LoginChecks::check_before_first_statement(Server& server) {
  start(server, server.client->session.startup);
}

void LoginChecks::serve_newcomers(Pool& pool) {
  if (pool.newcomers.empty() || !pool.welcome.known) return;
  const auto checks = [](const Server& server) { return server.chore == Chore::login && !server.login; };
  const bool checking = std::ranges::any_of(pool.busy, checks);
  const bool usable = core_.checks_logins(pool) && core_.may_lend(pool);
  const auto idle =
      std::ranges::find_if(pool.idle, [](const Server& server) { return server.start && !server.close_when_free; });
  if (usable && !checking && idle != pool.idle.end()) {
    // One query serves all clients that have connected by now with the same startup parameters.
    const Parameters startup = pool.newcomers.front().session.startup;
    for (Client& client : pool.newcomers)
      client.session.greeting.checked_by = client.session.startup == startup ? idle->id : 0;
    start(*idle, startup);
    return core_.publish(pool);
  }
  const bool expected = checking || (!pool.failure && (pool.connecting > 0 || pool.asked || !pool.busy.empty()));
  const bool lost_all = Core::losses_of(pool) != 0 && pool.servers == pool.connecting && !pool.asked;
  const Micros longest = pool.database->route == Route::fixed ? kLongestLoginWait : kLongestClusterLoginWait;
  while (!pool.newcomers.empty()) {
    Client& client = pool.newcomers.front();
    if (usable && expected && !lost_all && !over(client.request_at, core_.now_, longest)) break;
    pool.newcomers.pop_front();
    client.session.greeting.unchecked = core_.checks_logins(pool);
    core_.welcome_client(client, {});
  }
  core_.publish(pool);
}

bool LoginChecks::retries_with_less_access(Server& server, const LoginQuery& query) {
  const std::string_view state = query.error_state;
  const bool denied = state.starts_with("42") || state.starts_with("0A") || state.starts_with("3F");
  return !query.answered() && denied && server.pool->access.reduce(core_.now_);
}

void LoginChecks::probe_answered(Server& server, const LoginQuery& query) {
  if (retries_with_less_access(server, query)) return probe(server);
  if (!query.answered()) {
    return core_.login_failed(
        server,
        {.text = "could not read the role's defaults: " + query.error_message, .sqlstate = "08006", .at = core_.now_});
  }
  server.start = std::make_unique<SessionStart>();
  query.read_start(*server.start);
  server.pool->access.setting_functions = query.may_call_setting_functions();
  retire_outdated(*server.pool, server.start->fingerprint);
  core_.probe_done(server);
}

void LoginChecks::retire_outdated(Pool& pool, const std::string& fingerprint) {
  std::vector<Server*> outdated;
  for (ServerList* list : {&pool.idle, &pool.lent, &pool.busy}) {
    for (Server& server : *list) {
      const bool kept = server.client != nullptr && (server.client->session_mode || server.client->session.pins != 0);
      if (!server.start || server.start->fingerprint == fingerprint || server.login) continue;
      server.outdated = true;
      if (!kept) outdated.push_back(&server);  // server_fast_close must not end a session for this
    }
  }
  for (Server* server : outdated) {
    server->close_when_free = true;
    server->close_reason = kOutdated;
  }
  for (Server* server : outdated) core_.retire(*server, kOutdated);
}

void LoginChecks::answered(Server& server) {
  const std::unique_ptr<LoginQuery> query = std::move(server.login_query);
  if (server.login) return probe_answered(server, *query);
  Pool& pool = *server.pool;
  std::optional<LoginRefusal> refusal = query->answered() ? query->refusal() : std::nullopt;
  if (query->answered() && query->error_state.empty())
    server.parameters = core_.parameters_.with_own(server.parameters, query->wanted->own);
  if (query->answered() && !refusal) {
    pool.access.setting_functions = query->may_call_setting_functions();
    retire_outdated(pool, query->fingerprint());
    if (!query->error_state.empty() && !server.outdated) refusal = {query->error_state, query->error_message};
  } else if (!query->answered() && !retries_with_less_access(server, *query)) {
    server.close_when_free = true;
    server.close_reason = "login check failed: " + query->error_message;
  }
  const bool passed = query->answered() && !refusal && !server.outdated;
  if (Client* client = server.client) {
    if (refusal) return core_.close_client(*client, {.sqlstate = refusal->sqlstate, .text = refusal->message});
    if (passed) finish(server, *client);
    return passed && !core_.held(pool) ? core_.resume(*client) : core_.wait_again(*client);
  }
  std::vector<Client*> clients;
  for (Client& client : pool.newcomers) {
    if (std::exchange(client.session.greeting.checked_by, 0) == server.id && (passed || refusal))
      clients.push_back(&client);
  }
  for (Client* client : clients) {
    client->queue.unlink();
    if (refusal)
      core_.close_client(*client, {.sqlstate = refusal->sqlstate, .text = refusal->message});
    else
      finish(server, *client);
  }
  if (server.dead) return;
  if (server.close_when_free) return core_.close_server(server, server.close_reason);
  core_.now_free(server);
}

// The client receives the parameters in PostgreSQL's spelling: all at login, or else those that differ from its
// greeting.
void LoginChecks::finish(Server& server, Client& client) {
  const bool greeted = client.state != ClientState::welcome;
  std::string bytes;
  for (const auto& [name, value] : server.reported) {
    const std::string* told = greeted ? core_.own_value(*client.session.parameters, name) : nullptr;
    const auto& welcome = server.pool->welcome.reported;
    const bool same = told != nullptr ? *told == value : std::ranges::count(welcome, std::pair(name, value)) != 0;
    if (!greeted || !same || client.session.greeting.unproved) wire::append_parameter_status(bytes, name, value);
  }
  if (core_.host_.logs_debug()) core_.session_settings_.log_login_settings(server, client);
  client.session.parameters = server.parameters;
  client.session.startup = core_.parameters_.unreported_as_own(server.parameters, client.session.startup);
  core_.session_settings_.respell_startup(client);
  client.session.greeting.unchecked = client.session.greeting.unproved = false;
  client.session.greeting.version = server.pool->welcome.version;
  if (greeted) {
    if (!bytes.empty()) core_.send(client, bytes);
    return;
  }
  client.state = ClientState::idle;
  core_.say_welcome(client, std::move(bytes));
}

}  // namespace pgdba::pool
