// Where this member's passwords are configured, which depends on how the cluster was deployed.
//
// patroni.yml has no setting for the password of the pooler's role. `pgdba up`, `pgdba node` and the container image
// store it in secrets/pooler, in the directory of patroni.yml or in its parent.
#pragma once

#include <string>
#include <string_view>

#include "base/secret.h"
#include "conf/file_profile.h"
#include "wire/password_rotation.h"

namespace pgdba::agent {

enum class RolePurpose { superuser, replication, rewind, pooler };

class PasswordSource {
 public:
  explicit PasswordSource(const std::string& settings_file);

  [[nodiscard]] bool generated() const { return profile_.generated; }
  [[nodiscard]] Secret password(const std::string& name) const;   // blocking; empty: not known
  [[nodiscard]] Result<wire::PasswordRotation> rotation() const;  // blocking
  // What the operator does to give pgdba the new password of a role.
  [[nodiscard]] std::string advice(RolePurpose purpose, std::string_view role, std::string_view cluster) const;

 private:
  conf::FileProfile profile_;
  std::string secrets_dir_;
};

}  // namespace pgdba::agent
