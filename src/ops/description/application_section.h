// The section `applications` of a description.
//
// Invariant: no database, role or extension is dropped, and no password is changed.
#pragma once

#include "ops/action.h"
#include "ops/app/app.h"
#include "ops/description/comparison.h"
#include "ops/description/description.h"

namespace pgdba::ops {

Outcome<wire::JsonValue> describe_applications(ClusterAction& action, std::vector<std::string>& omissions);

struct AppStep {
  AppOptions options;
  bool runs_create = false, new_owner = false, new_reader = false;
  std::vector<std::string> statements;  // to run in the database afterward

  Outcome<void> read_secrets(const DescribedApp& described);  // of the new roles
};

// One step for each application that differs.
Outcome<std::vector<AppStep>> compare_applications(ClusterAction& action, const std::vector<DescribedApp>& described,
                                                   DescriptionComparison& out);
Outcome<void> run_app_statements(Context& context, const AppStep& step);

}  // namespace pgdba::ops
