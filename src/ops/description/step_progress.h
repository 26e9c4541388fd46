// The Progress of an operation that is one step of a plan. The plan is shown and confirmed as a whole.
#pragma once

#include <set>
#include <string>

#include "ops/types.h"

namespace pgdba::ops {

class StepProgress final : public Progress {
 public:
  explicit StepProgress(Progress& outer) : outer_(outer) {}

  // Until then, operations run as dry runs and show only their warnings.
  void end_rehearsal() { rehearsal_ = false; }

  void say(std::string_view line) const override {
    if (!rehearsal_) outer_.say(line);
  }
  void warn(std::string_view line) const override {
    if (warnings_.emplace(line).second) outer_.warn(line);
  }
  void failure(const Failure& failure) const override { outer_.failure(failure); }
  void phase(std::string_view line) override {
    if (!rehearsal_) outer_.phase(line);
  }
  void restart_clock() override {}
  [[nodiscard]] double elapsed_seconds() const override { return outer_.elapsed_seconds(); }
  [[nodiscard]] bool interactive() const override { return false; }
  [[nodiscard]] Outcome<void> confirm(const std::string& /*question*/) const override { return {}; }
  [[nodiscard]] std::optional<std::string> ask(const std::string& /*question*/, bool /*hidden*/) const override {
    return std::nullopt;
  }
  void assume_yes() override {}
  [[nodiscard]] bool dry_run() const override { return rehearsal_; }
  void plan(std::string_view /*text*/) const override {}

 private:
  Progress& outer_;
  bool rehearsal_ = true;
  mutable std::set<std::string> warnings_;  // the rehearsal has shown most of them
};

}  // namespace pgdba::ops
