// Makes the subscriptions of a synchronous cluster that pgdba created wait for the synchronous standbys.
//
// By default, a subscription confirms a transaction to its publisher after the local flush. The publisher never sends
// it again, so a failover would lose it.
#pragma once

#include <string>

#include "ha/backoff.h"
#include "ha/step/step.h"

namespace pgdba::ha {

class Subscriptions {
 public:
  void completed(const Step& step, const Finished& finished);
  // On the primary. Also reports subscriptions that do not run.
  void maintain(Step& step);

 private:
  BootTime finished_at_{};
  BootTime retry_at_{};
  Backoff backoff_{waits::kRetry};
  std::string problem_;  // why the last attempt failed
};

}  // namespace pgdba::ha
