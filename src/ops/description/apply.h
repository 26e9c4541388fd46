// `pgdba cluster diff` and `apply`.
//
// Invariants: every step is rehearsed before the first change. `apply` stores no progress: it compares the cluster
// with the file again, so that it continues after an interruption. It succeeds only if no change remains.
#pragma once

#include <functional>

#include "ops/app/app.h"
#include "ops/description/comparison.h"

namespace pgdba::ops {

struct DescriptionOptions {
  deploy::TargetOptions target;
  std::string file;  // "-": the standard input
  bool restart = false;
};

Outcome<DescriptionComparison> diff_cluster(Context& context, const DescriptionOptions& options);

struct ApplyObserver {
  std::function<void(const DescriptionComparison&)> on_plan;
  std::function<void(const AppLogin&)> on_password;  // a generated one, as soon as it is set
};

struct ApplyResult {
  DescriptionComparison comparison;  // the planned changes; everything else is the state at the end
  bool changed = false;              // or would be, in a dry run
};

// `result` is also filled in if a step fails.
Done apply_description(Context& context, const DescriptionOptions& options, const ApplyObserver& observer,
                       ApplyResult& result);

}  // namespace pgdba::ops
