// The delay before an expensive attempt is repeated. It doubles with each failure in a row.
#pragma once

#include <algorithm>

#include "base/time.h"
#include "ha/waits.h"

namespace pgdba::ha {

class Backoff {
 public:
  explicit Backoff(Duration first) : first_(first) {}

  // Counts a failure, and returns the delay before the next attempt.
  Duration next() { return last_ = std::clamp(2 * last_, first_, waits::kLongestBackoff); }
  void reset() { last_ = {}; }

 private:
  Duration first_;
  Duration last_{};
};

}  // namespace pgdba::ha
