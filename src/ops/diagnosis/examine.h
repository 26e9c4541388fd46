// What `pgdba doctor` and `pgdba report` know of a cluster: the sight of `pgdba status`, the settings that members
// share, and the answers of each PostgreSQL to the queries of the checks, as facts. Nothing is changed. Nobody is
// waited for longer than `patience`, but PostgreSQL for 5 s at least.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "deploy/deployment.h"
#include "doctor/checks.h"
#include "ops/diagnosis/ask_postgres.h"
#include "ops/types.h"

namespace pgdba::ops {

struct Unknown {
  std::string member;
  std::string text;  // "does not answer: …", or what nobody could look at from here
};

struct Examination {
  deploy::FullSight full;
  std::string config;  // JSON; empty: nobody gave it
  deploy::LocalFiles files;
  std::vector<deploy::Door> doors;
  doctor::Facts facts;
  std::vector<Unknown> unknown;
};

// Who looks for faults had rather wait for a busy member than call it silent: 2 s, or what was asked for.
Duration patience_for(std::optional<double> seconds);
// The caller acts as the cluster's user.
Examination examine(Context& context, Rest& rest, const Deployment& deployment, Duration patience);
// For `pgdba status`: the problems and warnings include the findings of all checks that need no SQL connection.
deploy::FullSight checked_status(Context& context, Rest& rest, const Deployment& deployment, Duration timeout);

}  // namespace pgdba::ops
