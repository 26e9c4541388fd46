#include "agent/login_checks.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/human.h"
#include "pg/conninfo.h"
#include "wire/stored_password.h"

namespace pgdba::agent {

namespace {

constexpr Duration kRemoteLoginTimeout = 2s;
constexpr Duration kLocalLoginTimeout = 5s;
constexpr Duration kRetestPassword = 30s;
constexpr int64_t kExpiryNoticeSeconds = int64_t{14} * 86400;

// libpq's message without the address that precedes the server's text.
std::string_view server_message(const Error& error) {
  const std::string_view text = error.text;
  const size_t at = text.find("FATAL:");
  if (at == std::string_view::npos) return text;
  const std::string_view rest = text.substr(std::min(text.find_first_not_of(' ', at + 6), text.size()));
  return rest.substr(0, rest.find("; "));
}

bool blocks_clients(const model::LocalPg& pg) {
  return pg.on_disk.gate_closed || (pg.loaded && pg.loaded->gate_closed);
}

bool rejected_by_hba(const Error& error) {
  return error.text.find("pg_hba.conf") != std::string::npos;
}

std::string extend_password(const std::string& role) {
  return fmt::format("ALTER ROLE {} VALID UNTIL 'infinity'", net::quote_identifier(role));
}

}  // namespace

LoginChecks::Role LoginChecks::role_for(RolePurpose purpose) const {
  const pg::Settings& settings = local_.settings();
  switch (purpose) {
    case RolePurpose::superuser: return {purpose, settings.superuser};
    case RolePurpose::replication: return {purpose, settings.replication};
    case RolePurpose::rewind: return {purpose, settings.rewind_login()};
    case RolePurpose::pooler: break;
  }
  return {purpose, {settings.pooler.user, settings.pooler.password, settings.replication.options}};
}

const model::Member* LoginChecks::serving_leader() const {
  const model::ClusterView* cluster = node_.cluster();
  if (cluster == nullptr || !cluster->leader) return nullptr;
  const auto leader = cluster->members.find(cluster->leader->value);
  if (leader == cluster->members.end()) return nullptr;
  const model::Member& member = leader->second.value;
  // A former primary that is cut off from etcd still sees the keys from the time when it served.
  if (leader->first == local_.settings().name && blocks_clients(local_.reading())) return nullptr;
  return member.state == model::PgState::running && (member.ready_term != 0 || !member.runs_pgdba()) ? &member
                                                                                                     : nullptr;
}

Task<Result<void>> LoginChecks::log_in(Role role, std::string conn_url) {
  auto address = pg::parse_conn_url(conn_url);
  if (!address) co_return fail(Errc::unavailable, address.error().text);
  const pg::Settings& settings = local_.settings();
  net::PgTarget target = pg::target_for(*address, role.login, settings.database, "pgdba_check_" + settings.name);
  target.replication = role.purpose == RolePurpose::replication;
  const BootTime deadline = loop_.after(kRemoteLoginTimeout);
  net::PgConnection db(loop_);
  auto open = co_await db.connect(std::move(target), deadline);
  if (!open || role.purpose != RolePurpose::pooler) co_return open;
  auto found = co_await db.query("SELECT FROM pgdba.user_lookup('')", {}, deadline);
  if (!found) co_return std::unexpected(found.error());
  co_return Result<void>{};
}

Task<bool> LoginChecks::login_times_out(std::string conn_url) {
  const BootTime deadline = loop_.after(kRemoteLoginTimeout);
  const auto login = co_await log_in(role_for(RolePurpose::replication), std::move(conn_url));
  co_return !login && loop_.now() >= deadline;
}

// Without the agent's session settings, which would hide a setting that breaks every client's login.
Task<Result<void>> LoginChecks::log_in_locally() {
  net::PgTarget target = local_.server().local_target("pgdba_check");
  target.settings.clear();
  net::PgConnection db(loop_);
  auto open = co_await local_.server().connect(db, std::move(target), loop_.after(kLocalLoginTimeout));
  const bool starts_or_stops = db.sqlstate() == "57P03" || local_.reading().process != model::PgProcess::running;
  co_return starts_or_stops ? Result<void>{} : open;
}

// A stored password that differs is no proof: LDAP, certificates and trust do not use it, and a replica may be behind.
Task<bool> LoginChecks::check_passwords(const pg::AccessFacts& facts) {
  std::map<std::string, Password> checked;
  bool changed = false;
  for (int purpose = 0; purpose <= static_cast<int>(RolePurpose::pooler); ++purpose) {
    const Role role = role_for(static_cast<RolePurpose>(purpose));
    const std::string& name = role.login.user;
    const auto stored = facts.roles.find(name);
    if (role.login.password.empty() || stored == facts.roles.end() || checked.contains(name)) continue;
    Password password = passwords_[name];
    if (password.stored != stored->second.stored_password || password.configured != role.login.password) {
      password = {role.purpose, stored->second.stored_password, role.login.password, true, false, {}, {}};
      std::function<bool()> compare = [password, name] {
        return wire::password_matches(password.stored.reveal(), name, password.configured);
      };
      password.matches = co_await loop_.offload(compare);
      changed = true;
    }
    const bool due = password.tested_at == BootTime{} || loop_.now() >= password.tested_at + kRetestPassword;
    if (const model::Member* leader = serving_leader(); !password.matches && due && leader != nullptr) {
      const auto login = co_await log_in(role, leader->conn_url);
      if (login || (login.error().code == Errc::denied && !rejected_by_hba(login.error()))) {
        password.refused = !login;
        password.tested_at = loop_.now();
      }
    }
    password.expires_in_s = password.matches ? stored->second.expires_in_s : std::nullopt;
    checked[name] = std::move(password);
  }
  passwords_ = std::move(checked);
  co_return changed;
}

std::set<LoginChecks::Test> LoginChecks::wanted_tests() const {
  std::set<Test> out;
  const model::LocalPg& pg = local_.reading();
  const std::string& self = local_.settings().name;
  if (pg.process == model::PgProcess::running) out.emplace(RolePurpose::superuser, self);
  const model::ClusterView* cluster = node_.cluster();
  if (cluster == nullptr || !cluster->leader || pg.users_missing) return out;
  const auto add = [&](RolePurpose purpose, const std::string& member) {
    if (password_problem(role_for(purpose).login.user).empty()) out.emplace(purpose, member);
  };
  const bool leads = cluster->leader->value == self;
  const bool serves = serving_leader() != nullptr;
  const bool rewinds = node_.settings().postgresql.use_pg_rewind.value_or(node_.dynamic().postgresql.use_pg_rewind);
  for (const auto& [name, entry] : cluster->members) {
    const model::Member& member = entry.value;
    const bool successor = serves && member.tags.may_lead() && member.replication_state == "streaming";
    if (name == self || member.state != model::PgState::running) continue;
    if (leads ? !successor : name != cluster->leader->value) continue;
    add(RolePurpose::replication, name);
    if (rewinds && serves) add(RolePurpose::rewind, name);
  }
  if (leads && serves && !local_.settings().pooler.password.empty()) add(RolePurpose::pooler, self);
  return out;
}

Task<void> LoginChecks::run_test(Test test) {
  Result<void> result;
  if (test.first == RolePurpose::superuser) {
    result = co_await log_in_locally();
  } else if (const model::ClusterView* cluster = node_.cluster();
             cluster != nullptr && cluster->members.contains(test.second)) {
    const Role role = role_for(test.first);
    result = co_await log_in(role, cluster->members.at(test.second).value.conn_url);
    // The member is down or overloaded, which it reports itself. Exhausted WAL senders are reported nowhere else.
    const bool absent = !result && (result.error().code == Errc::unavailable || result.error().code == Errc::timeout);
    if (absent && result.error().text.find("max_wal_senders") == std::string::npos &&
        result.error().text.find("SSL was required") == std::string::npos) {
      result = {};
    }
  }
  if (result) {
    failures_.erase(test);
    co_return;
  }
  Failure& failure = failures_[test];
  ++failure.count;
  failure.error = result.error();
}

Task<void> LoginChecks::test_logins() {
  const std::set<Test> wanted = wanted_tests();
  std::erase_if(failures_, [&](const auto& entry) { return !wanted.contains(entry.first); });
  std::vector<Task<void>> tests;
  for (const Test& test : wanted) tests.push_back(run_test(test));
  co_await loop_.all(std::move(tests));
}

std::string LoginChecks::password_problem(const std::string& role) const {
  const auto found = passwords_.find(role);
  if (found == passwords_.end()) return {};
  const Password& password = found->second;
  if (password.expires_in_s.value_or(0) < 0)
    return fmt::format("the password of role {} has expired: {}", role, extend_password(role));
  if (!password.refused) return {};
  const std::string advice = source_.advice(password.purpose, role, local_.settings().cluster_name);
  if (password.stored.empty())
    return fmt::format("role {0} has no password: set one with \\password {0} in psql, and store it in pgdba: {1}",
                       role, advice);
  return fmt::format("the password of role {} was changed in PostgreSQL; update the stored password: {}", role, advice);
}

std::string LoginChecks::describe(const Test& test, const Failure& failure) const {
  const auto& [purpose, member] = test;
  const std::string role = role_for(purpose).login.user;
  const std::string_view message = server_message(failure.error);
  std::string text =
      purpose == RolePurpose::superuser
          ? fmt::format("PostgreSQL refuses a new connection of the agent: {}", message)
          : fmt::format("role {} cannot {} {}: {}", role,
                        purpose == RolePurpose::pooler ? "look up passwords on" : "log in to", member, message);
  if (message.find("password authentication failed") != std::string_view::npos)
    return text + "; update the stored password: " + source_.advice(purpose, role, local_.settings().cluster_name);
  if (message.find("pg_hba.conf") != std::string_view::npos)
    return fmt::format("{}; correct postgresql.pg_hba of {}, then pgdba cluster reload", text, member);
  if (purpose == RolePurpose::superuser && message.find("too many clients") != std::string_view::npos)
    return fmt::format("{}; {}", text, kConnectionLimitAdvice);
  return text;
}

model::Conditions LoginChecks::problems() const {
  model::Conditions out;
  for (const auto& [role, password] : passwords_) {
    const std::string problem = password_problem(role);
    if (problem.empty()) continue;
    const bool expired = password.expires_in_s.value_or(0) < 0;
    out.push_back(
        (expired ? model::condition("login_refused", problem) : model::condition("password_outdated", problem))
            .with("role", role));
  }
  for (const auto& [test, failure] : failures_) {
    const bool blocked = test.first == RolePurpose::pooler && blocks_clients(local_.reading());
    if (failure.count < 2 || blocked) continue;
    const std::string text = describe(test, failure);
    const bool password = server_message(failure.error).contains("password authentication failed");
    out.push_back((password ? model::condition("password_outdated", text) : model::condition("login_refused", text))
                      .with("role", role_for(test.first).login.user));
  }
  return out;
}

model::Conditions LoginChecks::warnings() const {
  model::Conditions out;
  for (const auto& [role, password] : passwords_) {
    const int64_t left = password.expires_in_s.value_or(-1);
    if (left < 0 || left > kExpiryNoticeSeconds) continue;
    out.push_back(
        model::condition("password_expiring", role, human_seconds(static_cast<double>(left)), extend_password(role)));
  }
  return out;
}

std::string LoginChecks::replication_refusal(const std::string& member) const {
  const auto found = failures_.find({RolePurpose::replication, member});
  return found != failures_.end() ? describe(found->first, found->second)
                                  : password_problem(local_.settings().replication.user);
}

std::string LoginChecks::agent_refusal() const {
  const auto found = failures_.find({RolePurpose::superuser, local_.settings().name});
  return found != failures_.end() && found->second.error.code == Errc::denied ? describe(found->first, found->second)
                                                                              : "";
}

}  // namespace pgdba::agent
