// The agent's part of a password rotation (wire/password_rotation.h).
//
// Invariant: outside the phase "switched", a role's password is set only if its verifier is one that a rotation has
// replaced. That happens after a restore, or after a failover to a member that missed the rotation.
#pragma once

#include "agent/local_pg.h"
#include "agent/password_source.h"
#include "agent/rest/node.h"
#include "net/http_server.h"
#include "wire/password_rotation.h"

namespace pgdba::agent {

class RotationFollower {
 public:
  RotationFollower(net::Loop& loop, rest::Node& node, LocalPg& local, const PasswordSource& source);

  [[nodiscard]] const wire::PasswordRotation& state() const { return state_; }
  // During a rotation, replaces the passwords with those that the leader accepts.
  void select_passwords(pg::Settings& settings) const;
  Task<void> run();  // until cancelled; reloads the agent when the state or the selection changes
  // `db` is a connection to a quiet_target() on the leader.
  Task<Result<void>> update_roles(net::PgConnection& db);

  // Returns the step that this agent has loaded.
  static bool takes(const net::Request& request) {
    return request.method == "POST" && request.target == wire::kRotationPath;
  }
  Task<net::Response> answer(const net::Request& request, const net::PeerAddress& peer);

 private:
  Task<void> refresh();
  Task<void> follow_leader();
  Task<Result<void>> try_password(bool use_new);
  Task<Result<std::string>> wanted_verifier(std::string name, std::string role, std::string stored);

  net::Loop& loop_;
  rest::Node& node_;
  LocalPg& local_;
  const PasswordSource& source_;
  wire::PasswordRotation state_;
  std::string loaded_step_ = wire::PasswordRotation().step();
  bool use_new_ = false;
};

}  // namespace pgdba::agent
