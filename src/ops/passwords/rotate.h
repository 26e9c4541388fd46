// `pgdba cluster rotate-passwords`: publishes the phases of wire/password_rotation.h and verifies each of them.
//
// Invariant: the command has no state of its own. If it finds an unfinished rotation, it continues that one.
#pragma once

#include <string>
#include <vector>

#include "ops/types.h"

namespace pgdba::ops {

struct RotatePasswordsOptions {
  deploy::TargetOptions target;
  std::string superuser;  // "change" or "keep"; empty: change it, but refuse if applications use it
  double timeout_s = 120;
};

struct RotatedPasswords {
  int64_t generation = 0;
  bool resumed = false;
  std::vector<std::string> secrets;
  std::vector<std::string> pending;  // members and hosts that are down
};

Outcome<RotatedPasswords> rotate_passwords(Context& context, const RotatePasswordsOptions& options);

}  // namespace pgdba::ops
