#include "pool/login/admission.h"

#include <algorithm>

#include "pool/login/client_login.h"
#include "pool/pools/login_failures.h"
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

void Admission::admit(Client& client, Pool& pool) {
  client.tracking = tracking_of(pool);
  if (const std::string text = client.login->untracked; !text.empty() && client.tracking == Tracking::off) {
    client.pool = &pool;
    ++pool.clients;
    host_.log(LogLevel::warning, &client, text + "=" + client.login->untracked_value);
    return client.close({.text = text});
  }
  client.session_mode = pool.mode == PoolMode::session;
  if (client.session_mode) client.tracking = Tracking::off;  // its state never moves
  client.unlink();
  std::string answer = std::move(client.login->answer);
  const bool at_once = !client.replication && pool.welcome.known && !checks_logins(pool);
  forget_outdated_failure(pool, directory_);
  if (!at_once) client.send(answer);
  if (!client.replication) client.login.reset();  // otherwise its server needs the startup packet
  client.pool = &pool;
  client.rewrite = !client.replication && !client.session_mode && settings_.max_prepared_statements > 0;
  client.request_at = now();
  ++pool.clients;
  ++pool.stats.logins;
  if (at_once) return complete_login(client, std::move(answer));
  if (fails_fast(pool)) return fail_fast(client);
  client.state = ClientState::welcome;
  client.want_input(false);
  (client.replication ? pool.replicas : pool.logins).push_back(client);
  publish(pool);
  pool.wake();
}

void Admission::complete_login(Client& client, std::string bytes) {
  Pool& pool = *client.pool;
  if (!is_postgresql(pool)) client.tracking = Tracking::off;
  if (tracking_of(pool) != Tracking::off) client.startup = parameters_.unreported_as_own(pool.welcome.defaults, client.startup);
  else client.startup = parameters_.without(client.startup, "extra_float_digits");
  client.parameters = parameters_.overlay_known(pool.welcome.defaults, client.startup);
  client.greeting.unproved = client.parameters != pool.welcome.defaults;
  client.greeting.version = pool.welcome.version;
  if (pool.welcome.told_to != client.parameters) {  // most clients of a pool have the same startup parameters
    pool.welcome.told_to = client.parameters;
    pool.welcome.told.clear();
    for (const auto& [name, value] : pool.welcome.reported) {
      const std::string* own = parameters_.value_of(*client.parameters, name);
      wire::append_parameter_status(pool.welcome.told, name, own != nullptr ? *own : value);
    }
  }
  bytes += pool.welcome.told;
  client.state = ClientState::idle;
  send_ready(client, std::move(bytes));
}

void Admission::send_ready(Client& client, std::string bytes) {
  if (client.replication || client.pool == nullptr || tracking_of(*client.pool) == Tracking::off) client.startup.reset();
  if (!client.greeting.unchecked) client.greeting.packet = std::vector<Setting>();
  use<Registry>().add_key(client);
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
  client.send(bytes);
  client.want_input(true);
  if (!client.held.empty()) client.resume();
}

void Admission::record_parameters(Server& server) {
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

void Admission::report_changes(Client& client) {
  const Pool& pool = *client.pool;
  client.greeting.version = pool.welcome.version;
  if (client.own || client.replication) return;
  std::string bytes;
  for (const auto& [name, value] : pool.welcome.reported) {
    if (!parameters_.index_of(name) && parameters_.value_of(*client.parameters, name) == nullptr) wire::append_parameter_status(bytes, name, value);
  }
  if (!bytes.empty()) client.send(bytes);
}

void Admission::on_untracked(Server& server, std::string_view name, std::string_view value) {
  if (name != kStandby) return;
  Pool& pool = *server.pool;
  if (expects_primary(pool) && value == "on") {
    server.close_later("the server is no longer primary");
    host_.suspect_leader();
    return;
  }
  report_hot_standby(pool, value);
}

void Admission::report_hot_standby(Pool& pool, std::string_view value) {
  for (auto& [known, old] : pool.welcome.reported) {
    if (known != kStandby || old == value) continue;
    old = value;
    pool.welcome.told_to.reset();
    ++pool.welcome.version;
  }
}

void Admission::start_replication(Server& server) {
  Client& client = *server.client;
  Pool& pool = *server.pool;
  client.parameters = server.parameters;
  client.greeting.version = pool.welcome.version;
  std::string bytes;
  for (const auto& [name, value] : server.login->welcome) wire::append_parameter_status(bytes, name, value);
  server.login.reset();
  client.login.reset();
  client.state = ClientState::active;
  server.move_to(ServerState::active);
  ++pool.stats.assignments;
  pool.stats.wait_us += static_cast<uint64_t>(now() - client.request_at);
  send_ready(client, std::move(bytes));
}

}  // namespace pgdba::pool
