// Observes a password rotation. Each check covers the members and hosts that were running at the last refresh().
#pragma once

#include "deploy/password_hosts.h"
#include "ops/action.h"

namespace pgdba::ops {

class RotationChecks {
 public:
  RotationChecks(ClusterAction& action, deploy::PasswordHosts& source) : action_(action), source_(source) {}

  Result<void> refresh();  // fails without a leader, or if a running host does not fetch passwords
  [[nodiscard]] const Sight& status() const { return status_; }
  [[nodiscard]] std::vector<std::string> unavailable() const;

  // not_found: the member runs Patroni. denied: it rejects the password.
  Result<std::string> agent_step(const MemberSight& member, const Secret& rest_password);
  Result<void> check_loaded(const std::string& step, const Secret& rest_password);
  // These require that the new passwords are accepted and that the old ones are rejected.
  Result<void> check_roles(const wire::PasswordRotation& rotation);
  Result<void> check_services(const wire::PasswordRotation& rotation);

  Result<net::Rows> query(const MemberSight& member, const std::string& sql);  // as the superuser
  Result<std::vector<std::string>> superuser_applications();
  std::vector<std::string> external_replication_clients();

 private:
  [[nodiscard]] net::PgTarget connection(const MemberSight& member) const;
  Result<void> check_login(net::PgTarget target, const wire::PasswordChange& change, const std::string& where);

  ClusterAction& action_;
  deploy::PasswordHosts& source_;
  Sight status_;
  std::vector<deploy::PasswordHost> hosts_;
};

}  // namespace pgdba::ops
