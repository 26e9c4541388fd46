// `pgdba cluster set-password ROLE`: stores a password that an operator has changed in PostgreSQL.
//
// Invariant: it never changes PostgreSQL, and stores only a password with which a login has just succeeded.
#pragma once

#include <string>

#include "cli/context.h"
#include "cli/options.h"

namespace pgdba::cli {

struct SetPasswordOptions {
  TargetOptions target;
  std::string role;
};
Done set_password(Context& context, const SetPasswordOptions& options);

}  // namespace pgdba::cli
