// Whether PostgreSQL's files show the newest parameters: one rendering at a time, and another one after it when
// something has changed meanwhile or when it did not get through.
#pragma once

#include <optional>
#include <utility>

#include "base/time.h"
#include "ha/view.h"

namespace pgdba::agent {

class Rendering {
 public:
  using Outcome = ha::Completion::Outcome;
  // The parameters have changed. True: begin one now.
  bool ask() {
    again_ = under_way_;
    return !std::exchange(under_way_, true);
  }
  // True: another one is wanted at once.
  bool end(Outcome outcome, BootTime now) {
    under_way_ = false;
    ended_ = now;
    failed_ = outcome == Outcome::failed || outcome == Outcome::unknown;
    return std::exchange(again_, false) || outcome == Outcome::dropped;
  }
  [[nodiscard]] bool retry_due(BootTime now) const {
    return !under_way_ && failed_ && now >= ended_ + std::chrono::seconds(5);
  }
  // Whether a reading that began at `measured_at` shows what PostgreSQL makes of the newest files.
  [[nodiscard]] bool seen_by(BootTime measured_at) const { return !under_way_ && !failed_ && measured_at >= ended_; }
  // When the last rendering failed; nullopt if it succeeded or another one is running.
  [[nodiscard]] std::optional<BootTime> failed_at() const {
    return !under_way_ && failed_ ? std::optional(ended_) : std::nullopt;
  }

 private:
  bool under_way_ = false;
  bool again_ = false;
  bool failed_ = false;
  BootTime ended_{};
};

}  // namespace pgdba::agent
