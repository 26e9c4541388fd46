// Keeps pgdba's own access to PostgreSQL working, whatever operators change by SQL.
//
// Every member reads the catalogs every 2 s and tests new logins every 8 s, or every 2 s after a failure
// (login_checks.h). The leader restores missing roles, attributes, grants and the database (pg/sql/roles.h), except
// while the cluster is paused. What cannot be restored becomes a problem in the member's status and, where necessary,
// an obstacle to a switchover.
//
// Invariant: nothing here starts, stops or promotes a server.
#pragma once

#include <functional>
#include <map>
#include <string>
#include <vector>

#include "agent/login_checks.h"
#include "agent/rotation_follower.h"
#include "wire/rest_status.h"

namespace pgdba::agent {

class AccessMonitor {
 public:
  // `render` has the configuration files written again.
  AccessMonitor(net::Loop& loop, rest::Node& node, LocalPg& local, PasswordSource source, std::function<void()> render);
  AccessMonitor(const AccessMonitor&) = delete;
  AccessMonitor& operator=(const AccessMonitor&) = delete;

  bool load_passwords();                                     // from the node's settings; true: one has changed
  Task<void> run(std::function<Task<void>()> before_check);  // until cancelled
  void note_shutdown() { shutting_down_ = true; }

  void add_to(wire::PgdbaStatus& status) const;
  RotationFollower& rotation() { return rotation_; }
  [[nodiscard]] const std::map<std::string, std::string>& switchover_obstacles() const { return obstacles_; }

 private:
  Task<void> check(bool with_logins);
  Task<void> retest_candidate_login(std::string name, std::string conn_url);
  Task<bool> inspect_catalogs();
  Task<void> repair(const pg::AccessFacts& facts);
  Task<void> check_before_switchover();
  Task<void> check_after_checkpoint();
  Task<void> check_candidate_streams();
  Task<void> ask_candidate(std::string name, std::string api_url);
  void restore_peer_login();
  [[nodiscard]] model::Conditions problems() const;

  net::Loop& loop_;
  rest::Node& node_;
  LocalPg& local_;
  PasswordSource source_;
  std::function<void()> render_;
  LoginChecks logins_;
  RotationFollower rotation_;
  // Kept open, because it is the only way to undo a change that blocks the agent's next login.
  net::PgConnection db_;
  net::Event wake_;
  net::Event checked_;
  bool shutting_down_ = false;
  bool logins_due_ = true;
  BootTime logins_tested_at_{};  // when the last completed test began
  int peer_failures_ = 0;
  std::string catalog_refusal_;  // why the catalogs cannot be read
  model::Conditions catalog_problems_;
  std::map<std::string, BootTime> faults_since_;  // by the statement that repairs the fault
  std::map<std::string, BootTime> repaired_at_;   // by the warning that reports the repair
  std::map<std::string, std::string> obstacles_;
  model::Conditions logged_;
};

}  // namespace pgdba::agent
