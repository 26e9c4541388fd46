// What a client is told of the server: at login from what the pool's newest server has said, later when that has
// changed.
#include <algorithm>

#include "base/text.h"
#include "pool/core.h"
#include "pool/login/client_login.h"
#include "pool/login/server_login.h"
#include "wire/pg_build.h"

namespace pgdba::pool {

namespace {

constexpr std::string_view kStandby = "in_hot_standby";

const std::string* value_of(const std::vector<std::pair<std::string, std::string>>& welcome, std::string_view name) {
  for (const auto& [key, value] : welcome) {
    if (key == name) return &value;
  }
  return nullptr;
}

}  // namespace

// What the client has there, not the server by itself; null: the server's value counts.
const std::string* Core::own_value(const ParameterSet& set, std::string_view name) const {
  if (const auto index = parameters_.index_of(name); index && set.values[*index]) return &*set.values[*index];
  for (const Setting& setting : set.own) {
    if (iequals(setting.name, name)) return &setting.value;
  }
  return nullptr;
}

// No server is there and the last attempt failed a moment ago: better to say so than to let the client wait.
bool Core::fails_fast(const Pool& pool) const {
  return pool.failure && pool.failure->from_server && !moving(pool, *pool.failure) && pool.failure->sqlstate != "57P03" &&
         pool.failure->sqlstate != "53300" &&
         pool.servers == pool.connecting && now_ - pool.failure->at < settings_.server_login_retry.count();
}

void Core::fail_fast(Client& client) {
  const std::string text =
      "server login has been failing, cached error: " + client.pool->failure->text + " (server_login_retry)";
  close_client(client, {.text = text});
}

void Core::admit(Client& client, Pool& pool) {
  client.session.tracking = tracking_of(pool);
  if (const std::string text = client.login->untracked; !text.empty() && client.session.tracking == Tracking::off) {
    client.pool = &pool;
    ++pool.clients;
    host_.log(LogLevel::warning, &client, text + "=" + client.login->untracked_value);
    return close_client(client, {.text = text});
  }
  client.session_mode = pool.mode == PoolMode::session;
  if (client.session_mode) client.session.tracking = Tracking::off;  // all that it has stays where it is
  client.queue.unlink();
  std::string answer = std::move(client.login->answer);
  const bool at_once = !client.replication && pool.welcome.known && !checks_logins(pool);
  forget_outdated_failure(pool);
  if (!at_once) send(client, answer);
  if (client.replication) return admit_replication(client, pool);
  client.login.reset();
  client.pool = &pool;
  client.rewrite = !client.session_mode && settings_.max_prepared_statements > 0;
  client.request_at = now_;
  ++pool.clients;
  ++pool.stats.logins;
  if (at_once) return welcome_client(client, std::move(answer));
  if (fails_fast(pool)) return fail_fast(client);
  client.state = ClientState::welcome;
  want_input(client, false);
  pool.newcomers.push_back(client);
  publish(pool);
  if (pool.idle.empty() || !pool.welcome.known) open_servers(pool);
  login_checks_.serve_newcomers(pool);
}

// `bytes`: what has to be said before.
void Core::welcome_client(Client& client, std::string bytes) {
  Pool& pool = *client.pool;
  if (!ServerKind::is_postgresql(pool)) client.session.tracking = Tracking::off;
  if (tracking_of(pool) != Tracking::off) client.session.startup = parameters_.unreported_as_own(pool.welcome.defaults, client.session.startup);
  client.session.parameters = parameters_.overlay_known(pool.welcome.defaults, client.session.startup);
  client.session.greeting.unproved = client.session.parameters != pool.welcome.defaults;
  client.session.greeting.version = pool.welcome.version;
  if (pool.welcome.told_to != client.session.parameters) {  // most clients of a pool say the same at login
    pool.welcome.told_to = client.session.parameters;
    pool.welcome.told.clear();
    for (const auto& [name, value] : pool.welcome.reported) {
      const std::string* own = own_value(*client.session.parameters, name);
      wire::append_parameter_status(pool.welcome.told, name, own != nullptr ? *own : value);
    }
  }
  bytes += pool.welcome.told;
  client.state = ClientState::idle;
  say_welcome(client, std::move(bytes));
}

// The end of every login; `bytes` is what comes before.
void Core::say_welcome(Client& client, std::string bytes) {
  if (client.replication || client.pool == nullptr || tracking_of(*client.pool) == Tracking::off) client.session.startup.reset();
  if (!client.session.greeting.unchecked) client.session.greeting.packet = std::vector<Setting>();
  client.cancel_key = new_cancel_key(client);
  keys_[client.cancel_key] = &client;
  std::string secret(4, '\0');
  for (size_t i = 0; i < 4; ++i) secret[i] = static_cast<char>(client.cancel_key >> (24 - 8 * i));
  wire::append_backend_key_data(bytes, {static_cast<uint32_t>(client.cancel_key >> 32), std::move(secret)});
  if (!settings_.login_notify_message.empty()) {
    wire::ErrorFields notice;
    notice.severity = "NOTICE";
    notice.sqlstate = "00000";
    notice.message = settings_.login_notify_message;
    wire::append_notice(bytes, notice);
  }
  wire::append_ready_for_query(bytes, 'I');
  send(client, bytes);
  want_input(client, true);
  if (!client.held.empty()) client_input(client, {});
}

// What a server has said at login is what clients are told from now on; those who are in already hear of what is
// different when they have a server the next time.
void Core::new_welcome(Server& server) {
  Pool& pool = *server.pool;
  auto& told = server.login->welcome;
  const bool changed = pool.welcome.known && std::any_of(told.begin(), told.end(), [&](const auto& entry) {
                         const std::string* before = value_of(pool.welcome.reported, entry.first);
                         return !parameters_.index_of(entry.first) && (before == nullptr || *before != entry.second);
                       });
  if (changed) ++pool.welcome.version;
  pool.welcome.reported = std::move(told);
  pool.welcome.told_to.reset();
  pool.welcome.defaults = server.parameters;
  pool.welcome.known = true;
}

// Before the client's next answer. All that is not tracked, since what it has been told may be older than the last
// change.
void Core::refresh_welcome(Client& client) {
  const Pool& pool = *client.pool;
  client.session.greeting.version = pool.welcome.version;
  if (client.own || client.replication) return;
  std::string bytes;
  for (const auto& [name, value] : pool.welcome.reported) {
    if (!parameters_.index_of(name) && own_value(*client.session.parameters, name) == nullptr) wire::append_parameter_status(bytes, name, value);
  }
  if (!bytes.empty()) send(client, bytes);
}

// A server that is in use reports a value. Of what is not tracked only in_hot_standby is the server's own; the others
// follow what a client has SET or whom it has become.
void Core::on_untracked(Server& server, std::string_view name, std::string_view value) {
  if (name != kStandby) return;
  Pool& pool = *server.pool;
  if (expects_primary(pool) && value == "on") {
    server.close_when_free = true;
    server.close_reason = "the server is no longer primary";
    host_.suspect_leader();
    return;
  }
  report_hot_standby(pool, value);
}

void Core::report_hot_standby(Pool& pool, std::string_view value) {
  for (auto& [known, old] : pool.welcome.reported) {
    if (known != kStandby || old == value) continue;
    old = value;
    pool.welcome.told_to.reset();
    ++pool.welcome.version;
  }
}

}  // namespace pgdba::pool
