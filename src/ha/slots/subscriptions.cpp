#include "ha/slots/subscriptions.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "base/text.h"

namespace pgdba::ha {

void Subscriptions::completed(const Step& step, const Finished& finished) {
  if (!finished.is<SynchronizeSubscriptions>()) return;
  finished_at_ = step.now;
  problem_ = finished.ok() ? "" : finished.done.text;
  if (finished.ok()) backoff_.reset();
  // One subscription that cannot be changed must not delay a new one for long.
  retry_at_ = finished.ok() ? step.now : step.now + std::min<Duration>(backoff_.next(), waits::kRetryLater);
}

void Subscriptions::maintain(Step& step) {
  const bool enforced = step.self.generated_config && step.sync_wanted() && step.config().synchronous_subscriptions;
  SynchronizeSubscriptions change;
  std::vector<std::string> names;
  for (const model::Subscription& each : step.answers().subscriptions) {
    if (each.enabled && !each.running) step.report("subscription_down", each.name, each.database, step.self.name);
    if (!enforced || each.synchronous) continue;
    change.subscriptions.push_back(each);
    names.push_back(fmt::format("{} in database {}", each.name, each.database));
  }
  if (enforced) step.observe(waits::kFindSubscriptions);
  if (names.empty()) return problem_.clear();
  if (!problem_.empty()) step.report("subscription_asynchronous", problem_);
  if (step.under_way<SynchronizeSubscriptions>() || step.pg().measured_at < finished_at_ || step.waits_until(retry_at_))
    return;
  step.emit(std::move(change),
            fmt::format("a failover could lose rows of {}; synchronous_subscriptions is on", join(names, ", ")));
}

}  // namespace pgdba::ha
