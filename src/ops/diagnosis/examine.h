// Collects the facts for `pgdba doctor` and `pgdba report`: the cluster status, the dynamic configuration, and each
// server's results for the queries of the checks. Nothing is changed. Each request is limited by `timeout`, but
// PostgreSQL gets at least 5 s.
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
  std::string text;  // "does not answer: …", or what could not be checked from here
};

struct Examination {
  deploy::FullSight full;
  std::string config;  // JSON; empty: no member returned it
  deploy::LocalFiles files;
  std::vector<deploy::ConnectionInfo> connections;
  doctor::Facts facts;
  std::vector<Unknown> unknown;
};

// The requested timeout, or 2 s: long enough that a busy member is not reported as unresponsive.
Duration diagnosis_timeout(std::optional<double> seconds);
// The caller acts as the cluster's user.
Examination examine(Context& context, Rest& rest, const Deployment& deployment, Duration timeout);
// For `pgdba status`: the problems and warnings include the findings of all checks that need no SQL connection.
deploy::FullSight checked_status(Context& context, Rest& rest, const Deployment& deployment, Duration timeout);

}  // namespace pgdba::ops
