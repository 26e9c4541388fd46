// Checks logins against the cluster's AccessPolicy and the console's user lists.
#include <fmt/format.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <utility>

#include "pool/login/client_login.h"
#include "pooler/auth/directory.h"
#include "pooler/config/access_policy.h"
#include "pooler/workers/log_line.h"

namespace pgdba::pooler {

namespace {

bool is_internal_role(std::string_view user) {
  return user == "postgres" || user == "pgdba_pooler";
}

// A machine connects to one of its own addresses from that address.
bool is_from_this_machine(const Socket* socket) {
  if (socket == nullptr) return false;
  sockaddr_storage own{};
  socklen_t size = sizeof own;
  return socket->peer.size == 0 ||
         (::getsockname(socket->fd, reinterpret_cast<sockaddr*>(&own), &size) == 0 && ip_of(own) == socket->peer);
}

}  // namespace

bool ClientDirectory::exempt_from_policy(const pool::Client& client) const {
  if (!loaded_->profile.generated || !loaded_->config.settings.reads_cluster_keys()) return true;
  if (!is_internal_role(client.user_name)) return owns_process(client);
  return loaded_->profile.remote_commands || is_from_this_machine(worker_->socket(client));
}

// True: the login waits until the policy has been read from etcd, or until client_login_timeout.
bool ClientDirectory::wait_for_policy(pool::Client& client) {
  if (news_.access != nullptr || exempt_from_policy(client)) return false;
  worker_->remember(client);
  awaiting_policy_.push_back(client.id);
  return true;
}

void ClientDirectory::resume_logins() {
  for (const uint64_t id : std::exchange(awaiting_policy_, {})) repeat_lookup(nullptr, id);
}

std::string ClientDirectory::policy_refusal(const pool::Client& client, std::string_view database) const {
  if (exempt_from_policy(client)) return {};
  if (news_.access == nullptr) return "the cluster's access rules are not known yet";
  const wire::AccessSettings& settings = news_.access->settings;
  const conf::IpAddress address = worker_->peer_of(client);
  const bool tls = worker_->tls_of(client) != nullptr;
  const bool loopback = address.size == 4 && address.bytes[0] == 127;
  const bool needs_tls = settings.require_tls == wire::RequireTls::all ||
                         (settings.require_tls == wire::RequireTls::superuser && client.user_name == "postgres");
  if (loaded_->profile.tls && needs_tls && !tls && !loopback && !is_from_this_machine(worker_->socket(client)))
    return fmt::format("SSL required for user \"{}\": connect with sslmode=verify-ca", client.user_name);
  if (settings.pg_hba.empty()) return {};
  const auto has_address = [&](const ClusterMember& member) { return conf::parse_ip(member.host) == address; };
  if (is_internal_role(client.user_name) && std::ranges::any_of(news_.members, has_address)) return {};

  // The rules name PostgreSQL's databases, so that an alias such as NAME_ro cannot bypass them.
  const Found entry = find_entry(database);
  const std::string name = entry.conf != nullptr && entry.conf->dbname ? *entry.conf->dbname : std::string(entry.name);
  // PostgreSQL truncates longer names before it matches them.
  constexpr size_t kMaxIdentifier = 63;
  const conf::HbaRule* rule = conf::match_hba(
      news_.access->rules.hba, {address, tls, client.physical, std::string_view(name).substr(0, kMaxIdentifier),
                                std::string_view(client.user_name).substr(0, kMaxIdentifier)});
  if (rule != nullptr && rule->method != conf::HbaMethod::reject) return {};
  return fmt::format(R"({} for host "{}", user "{}", database "{}", {})",
                     rule == nullptr ? "no pg_hba.conf entry" : "pg_hba.conf rejects connection",
                     address.size == 0 ? "[local]" : text_of(address), client.user_name, name,
                     tls ? "SSL encryption" : "no encryption");
}

std::string ClientDirectory::may_use_console(const pool::Client& client, bool) {
  if (console_rights(client) != ConsoleRights::none) return "";
  worker_->log(pool::LogLevel::info, &client, "console login refused: the user is not in admin_users or stats_users");
  return "not allowed";
}

// Over the unix socket, as the user of this process.
bool ClientDirectory::owns_process(const pool::Client& client) const {
  if (client.user_name != kConsole) return false;
  const auto peer = worker_->peer_process(client);
  return peer && peer->uid == ::geteuid();
}

ConsoleRights ClientDirectory::console_rights(const pool::Client& client) const {
  const conf::PoolerSettings& settings = loaded_->config.settings;
  if (settings.admin_users.contains(client.user_name) || owns_process(client)) return ConsoleRights::all;
  return settings.stats_users.contains(client.user_name) ? ConsoleRights::read : ConsoleRights::none;
}

}  // namespace pgdba::pooler
