#include "ops/passwords/rotation_checks.h"

#include <set>

namespace pgdba::ops {

using HostState = deploy::PasswordHost::State;

namespace {

Task<Result<net::Rows>> connect_for_rotation(net::Loop& loop, net::PgTarget target, std::string sql) {
  net::forget_libpq_environment();
  const BootTime deadline = loop.after(10s);
  net::PgConnection db(loop);
  const auto open = co_await db.connect(std::move(target), deadline);
  if (!open) co_return std::unexpected(open.error());
  co_return co_await db.query(std::move(sql), {}, deadline);
}

Result<net::Rows> query_for_rotation(net::Loop& loop, const net::PgTarget& target, const std::string& sql) {
  return net::run_blocking(loop, connect_for_rotation(loop, target, sql), loop.after(11s));
}

// `sessions` has the columns of SHOW CLIENTS.
void add_superuser_clients(const net::Rows& sessions, std::set<std::string>& clients) {
  for (size_t i = 0; i < sessions.size(); ++i) {
    if (sessions.text(i, "database") == "pgbouncer") continue;  // includes this command
    const std::string_view name = sessions.text(i, "application_name").value_or("");
    if (sessions.text(i, "user") != deploy::kSuperuser || name.starts_with("pgdba") || name.starts_with("pgBackRest"))
      continue;
    clients.insert(fmt::format("{} in database {}", name.empty() ? "an unnamed client" : name,
                               sessions.text(i, "database").value_or("")));
  }
}

}  // namespace

Result<void> RotationChecks::refresh() {
  auto hosts = source_.survey();
  if (!hosts) return std::unexpected(hosts.error());
  hosts_ = std::move(*hosts);
  status_ = action_.look_again();
  if (!status_.leader_answers) return fail(Errc::unavailable, "the cluster has no leader");
  for (const auto& host : hosts_) {
    if (host.state == HostState::unsupported)
      return fail(Errc::not_found, fmt::format("the keeper of {} is stopped or cannot reach this server", host.name));
  }
  return {};
}

std::vector<std::string> RotationChecks::unavailable() const {
  std::set<std::string> names;
  for (const MemberSight& member : status_.members) {
    if (!member.status) names.insert(member.name);
  }
  for (const auto& host : hosts_) {
    if (host.state != HostState::up) names.insert(host.name);
  }
  return {names.begin(), names.end()};
}

Result<std::string> RotationChecks::agent_step(const MemberSight& member, const Secret& rest_password) {
  Rest rest(action_.context.loop, {deploy::kRestUser, rest_password}, action_.target.tls);
  auto response = rest.call({.url = member.endpoint + wire::kRotationPath, .method = "POST", .body = "{}"}, 3s);
  if (!response) return fail(Errc::unavailable, member.name + ": " + response.error().text);
  if (response->status == 401) return fail(Errc::denied, member.name + " rejects the password of the REST API");
  if (response->status == 501) return fail(Errc::not_found, member.name + " runs Patroni");
  if (response->status != 200) return fail(Errc::unavailable, member.name + ": " + client::message_of(*response));
  return wire::parse_json_value(response->body).transform([](const wire::JsonValue& value) {
    return value.text("step");
  });
}

Result<void> RotationChecks::check_loaded(const std::string& step, const Secret& rest_password) {
  for (const MemberSight& member : status_.members) {
    if (!member.status) continue;
    const auto loaded = agent_step(member, rest_password);
    if (!loaded) return std::unexpected(loaded.error());
    if (*loaded != step)
      return fail(Errc::unavailable, fmt::format("the agent of {} has not loaded the passwords", member.name));
  }
  for (const auto& host : hosts_) {
    if (host.state == HostState::up && host.step != step)
      return fail(Errc::unavailable, fmt::format("the pooler on {} has not loaded the passwords", host.name));
  }
  return {};
}

net::PgTarget RotationChecks::connection(const MemberSight& member) const {
  const auto index = static_cast<size_t>(&member - status_.members.data());
  net::PgTarget target = action_.deployment->member_connection(status_, index).target;
  target.application_name = "pgdba_rotate";
  return target;
}

Result<void> RotationChecks::check_login(net::PgTarget target, const wire::PasswordChange& change,
                                         const std::string& where) {
  target.user = change.role;
  target.replication = change.role == deploy::kReplicator;
  target.password = change.after;
  if (auto login = client::log_in(action_.context.loop, target, 3s); !login)
    return fail(Errc::unavailable,
                fmt::format("{} does not accept the new password of {}: {}", where, change.role, login.error().text));
  target.password = change.before;
  const auto login = client::log_in(action_.context.loop, target, 3s);
  if (login) return fail(Errc::unavailable, fmt::format("{} still accepts the old password of {}", where, change.role));
  // The pooler reports a wrong password with PgBouncer's generic SQLSTATE.
  if (login.error().code == Errc::denied || login.error().text.find("authentication failed") != std::string::npos)
    return {};
  return fail(Errc::unavailable, where + ": " + login.error().text);
}

Result<void> RotationChecks::check_roles(const wire::PasswordRotation& rotation) {
  for (const MemberSight& member : status_.members) {
    for (const auto& [name, change] : rotation.changes) {
      if (!member.status || change.role.empty()) continue;
      if (auto good = check_login(connection(member), change, member.name); !good) return good;
    }
  }
  const auto superuser = rotation.changes.find("superuser");
  for (const auto& host : hosts_) {
    if (!host.pooler || superuser == rotation.changes.end()) continue;
    net::PgTarget console = *host.pooler;
    console.dbname = "pgbouncer";
    // This login also gives a pooler host the SCRAM keys that the superuser's open sessions need.
    auto good = check_login(console, superuser->second, "the pooler console on " + host.name);
    if (!good) return good;
  }
  return {};
}

Result<void> RotationChecks::check_services(const wire::PasswordRotation& rotation) {
  for (const MemberSight& member : status_.members) {
    if (!member.status) continue;
    const auto step = agent_step(member, rotation.changes.at("rest").before);
    if (step) return fail(Errc::unavailable, member.name + " still accepts the old password of the REST API");
    if (step.error().code != Errc::denied) return std::unexpected(step.error());
  }
  for (const auto& host : hosts_) {
    if (!host.pooler) continue;
    if (auto good = check_login(*host.pooler, rotation.changes.at("pooler"), "the pooler on " + host.name); !good)
      return good;
  }
  return {};
}

Result<net::Rows> RotationChecks::query(const MemberSight& member, const std::string& sql) {
  return query_for_rotation(action_.context.loop, connection(member), sql);
}

std::vector<std::string> RotationChecks::external_replication_clients() {
  std::vector<std::string> names;
  for (const MemberSight& member : status_.members) {
    if (!member.status) continue;
    const auto rows = query(member, "SELECT application_name FROM pg_catalog.pg_stat_replication WHERE usename = " +
                                        net::quote_literal(deploy::kReplicator));
    for (size_t i = 0; rows && i < rows->size(); ++i) {
      const std::string name(rows->text(i, "application_name").value_or(""));
      if (status_.find(name) == nullptr && !name.starts_with("pgdba")) names.push_back(name);
    }
  }
  return names;
}

// A pooler's idle server connection counts, because it shows a recent client. The pooler's own queries do not.
Result<std::vector<std::string>> RotationChecks::superuser_applications() {
  std::set<std::string> clients;
  for (const MemberSight& member : status_.members) {
    if (!member.status) continue;
    const auto rows = query(member,
                            "SELECT usename AS user, datname AS database, application_name"
                            " FROM pg_catalog.pg_stat_activity WHERE backend_type IN ('client backend', 'walsender')"
                            " AND (application_name <> '' OR query !~ '^$|pg_catalog[.,]|pg_is_in_recovery')");
    if (!rows) return std::unexpected(rows.error());
    add_superuser_clients(*rows, clients);
  }
  for (const auto& host : hosts_) {
    if (!host.pooler) continue;
    net::PgTarget console = *host.pooler;
    console.dbname = "pgbouncer";
    const auto rows = query_for_rotation(action_.context.loop, console, "SHOW CLIENTS");
    if (!rows) return std::unexpected(rows.error());
    add_superuser_clients(*rows, clients);
  }
  return std::vector<std::string>(clients.begin(), clients.end());
}

}  // namespace pgdba::ops
