// The superuser's connection info for the members of a cluster.
#pragma once

#include <vector>

#include "ops/action.h"

namespace pgdba::ops {

struct SuperuserAccess {
  net::PgTarget primary;
  std::vector<deploy::ConnectionInfo> members;
  deploy::Connections connections;
};

// Also removes libpq's variables from the environment.
Outcome<SuperuserAccess> find_superuser_access(const ClusterAction& action);
Failure superuser_login_failure(const ClusterAction& action, Error error);

}  // namespace pgdba::ops
