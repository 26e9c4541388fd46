// Tests the logins that the next restart, failover or switchover will need. Existing connections hide a login that no
// longer works, so these tests open new ones.
//
// Invariant: a refusal is reported only when it was seen twice in a row, because roles and rules reach the members at
// slightly different times. An unreachable member is not reported here.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "agent/local_pg.h"
#include "agent/password_source.h"
#include "agent/rest/node.h"
#include "model/condition.h"
#include "pg/sql/roles.h"

namespace pgdba::agent {

inline constexpr const char* kConnectionLimitAdvice =
    "max_connections is reached: close idle sessions, or raise postgresql.parameters.max_connections with pgdba "
    "cluster config set";

class LoginChecks {
 public:
  LoginChecks(net::Loop& loop, rest::Node& node, LocalPg& local, const PasswordSource& source)
      : loop_(loop), node_(node), local_(local), source_(source) {}

  // Compares the configured passwords with those in the catalog. True: a result has changed.
  Task<bool> check_passwords(const pg::AccessFacts& facts);
  void forget_passwords() { passwords_.clear(); }
  // Logs in to the local server, from a replica to the leader, and from the leader to each member that may succeed it.
  Task<void> test_logins();
  Task<bool> login_times_out(std::string conn_url);

  [[nodiscard]] bool has_failure() const { return !failures_.empty(); }
  [[nodiscard]] model::Conditions problems() const;
  [[nodiscard]] model::Conditions warnings() const;
  // Why the last replication login to `member` failed or the next one would; empty: no reason is known.
  [[nodiscard]] std::string replication_refusal(const std::string& member) const;
  [[nodiscard]] std::string password_problem(const std::string& role) const;  // empty: none
  [[nodiscard]] std::string agent_refusal() const;  // why the local server refused the last login; empty: it did not

 private:
  struct Role {
    RolePurpose purpose = RolePurpose::superuser;
    pg::Login login;
  };
  struct Password {
    RolePurpose purpose = RolePurpose::superuser;
    Secret stored;
    Secret configured;
    bool matches = true;
    bool refused = false;  // it does not match, and a login with it failed
    BootTime tested_at{};
    std::optional<int64_t> expires_in_s;
  };
  struct Failure {
    int count = 0;
    Error error;
  };
  using Test = std::pair<RolePurpose, std::string>;  // and the member

  [[nodiscard]] Role role_for(RolePurpose purpose) const;
  [[nodiscard]] const model::Member* serving_leader() const;
  [[nodiscard]] std::set<Test> wanted_tests() const;
  [[nodiscard]] std::string describe(const Test& test, const Failure& failure) const;
  Task<Result<void>> log_in(Role role, std::string conn_url);
  Task<Result<void>> log_in_locally();
  Task<void> run_test(Test test);

  net::Loop& loop_;
  rest::Node& node_;
  LocalPg& local_;
  const PasswordSource& source_;
  std::map<std::string, Password> passwords_;  // by role
  std::map<Test, Failure> failures_;
};

}  // namespace pgdba::agent
