// `pgdba cluster config tune`: compares the settings of a running cluster with those that fit its smallest member.
#pragma once

#include <functional>

#include "deploy/config/tuning.h"
#include "ops/operations.h"

namespace pgdba::ops {

struct TuneOptions {
  deploy::TargetOptions target;
  bool apply = false;
  bool overwrite = false;  // also replace values that the operator set
};

struct TunedSetting {
  enum class Action { none, change, keep };
  deploy::ProposedSetting proposed;
  std::string current;
  Action action = Action::none;
  std::string kept_because{};
  bool needs_restart = false;
};

struct TunePlan {
  std::vector<std::pair<std::string, deploy::Resources>> members;
  deploy::Resources smallest;
  std::vector<std::string> unmeasured;  // "member: reason"
  std::vector<TunedSetting> settings;
  bool create_extension = false;
  bool applied = false;

  [[nodiscard]] std::vector<deploy::ProposedSetting> changes() const;
};

// Calls `on_plan` before it changes anything.
Outcome<TunePlan> config_tune(Context& context, const TuneOptions& options,
                              const std::function<void(const TunePlan&)>& on_plan);

}  // namespace pgdba::ops
