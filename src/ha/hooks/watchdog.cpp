#include "ha/hooks/watchdog.h"

#include "ha/step/postgres.h"

namespace pgdba::ha {

bool watchdog_failed(const Step& step) {
  return step.rules.k2_required_watchdog && step.view.hooks.watchdog == WatchdogState::failed;
}

bool watchdog_expires_soon(const Step& step) {
  return step.view.hooks.stop_by && step.now >= *step.view.hooks.stop_by;
}

bool peer_watchdog_failed(Step& step, const std::string& name) {
  constexpr Duration kInterval = 1s;
  step.probe(name, kInterval);
  const Peer* peer = step.peer(name);
  return peer != nullptr && peer->watchdog_failed && step.now < peer->asked_at + 2 * kInterval;
}

bool stop_for_watchdog(Step& step) {
  if (!watchdog_failed(step) && !watchdog_expires_soon(step)) return false;
  const std::string why = watchdog_failed(step)
                              ? kWatchdogUnusable
                              : "the leader lock is not confirmed, and the watchdog is about to expire";
  stop_now(step, why);
  step.say("demoting: " + why);
  return true;
}

}  // namespace pgdba::ha
