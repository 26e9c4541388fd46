// `pgdba cluster set-password ROLE`: stores a password that an operator has changed in PostgreSQL.
//
// Invariant: it never changes PostgreSQL, and stores only a password with which a login has just succeeded.
#pragma once

#include <string>

#include "deploy/context.h"
#include "deploy/options.h"
#include "ops/types.h"

namespace pgdba::ops {

struct SetPasswordOptions {
  deploy::TargetOptions target;
  std::string role;
};
Done set_password(Context& context, const SetPasswordOptions& options);

}  // namespace pgdba::ops
