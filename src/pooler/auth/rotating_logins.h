// The pooler's part of a password rotation (wire/password_rotation.h).
#pragma once

#include <map>
#include <string>

#include "conf/file_profile.h"
#include "pool/pools/directory.h"

namespace pgdba::pooler {

class RotatingLogins {
 public:
  // Call it before auth_file is read: that file is written first, so it is then at least as new.
  void load(const std::string& auth_file, const conf::FileProfile& profile);
  [[nodiscard]] bool outdated() const;
  void acknowledge() const;  // records that this state is in use

  // The old password and the SCRAM keys of the new one; the server's salt selects between them. Null: not rotating.
  [[nodiscard]] const pool::Credentials* find(const std::string& role) const;

 private:
  std::string state_file_, acknowledgement_file_, step_;
  Secret text_;
  std::map<std::string, pool::Credentials> roles_;
};

}  // namespace pgdba::pooler
