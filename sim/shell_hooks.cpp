// The operator's scripts and a required watchdog, with the checks of rules K1 and K2. The watchdog can become
// unusable, but it never resets the host: power loss is a separate fault.
#include "world.h"

namespace pgdba::sim {

namespace {

bool watchdog_is_unusable(const World& world, int member) {
  const auto period = static_cast<uint64_t>(world.events.now() / 7s);
  Random random(world.plan.seed * 1000003 + period * 16 + static_cast<uint64_t>(member));
  return !world.healing() && random.chance(0.2);
}

}  // namespace

void Shell::observe_hooks() {
  view_.hooks.has_pre_promote = world_.plan.scripts;
  if (!world_.plan.watchdog) return;
  const auto& deadline = hook_orders_.watchdog_deadline;
  view_.hooks.watchdog = deadline ? ha::WatchdogState::armed : ha::WatchdogState::disarmed;
  view_.hooks.stop_by = deadline ? std::optional(*deadline - world_.ttl_now() / 6) : std::nullopt;
  if (watchdog_is_unusable(world_, node_.index)) view_.hooks.watchdog = ha::WatchdogState::failed;
}

void Shell::apply_hooks(const ha::Decision& decision) {
  const model::Term term = cluster_.term ? cluster_.term->value.term : 0;
  for (const ha::Action& action : decision.actions) {
    const auto* start = std::get_if<ha::StartPg>(&action.body);
    const bool promotes = std::holds_alternative<ha::Promote>(action.body);
    if (promotes && world_.plan.scripts && approved_term_ != term)
      world_.checkers.violate("K1", fmt::format("{} is promoted without a successful pre_promote", node_.name));
    const bool protects = view_.hooks.watchdog == ha::WatchdogState::armed && decision.hooks.watchdog_deadline;
    if ((promotes || (start != nullptr && start->as_primary)) && world_.plan.watchdog && !protects)
      world_.checkers.violate("K2", fmt::format("{} becomes a primary without its watchdog", node_.name));
  }
  const bool unprotected = view_.hooks.watchdog == ha::WatchdogState::failed || !decision.hooks.watchdog_deadline;
  if (world_.plan.watchdog && unprotected && decision.situation == ha::Situation::leads)
    world_.checkers.violate("K2", fmt::format("{} remains a primary without its watchdog", node_.name));

  const uint64_t id = decision.hooks.pre_promote_run;
  if (std::exchange(hook_orders_, decision.hooks).pre_promote_run == id || id == 0) return;
  run(script_duration(), [this, id, term] {
    if (hook_orders_.pre_promote_run != id) return;
    const bool fails = !world_.healing() && world_.random.chance(0.4);
    if (!fails) approved_term_ = term;
    view_.hooks.finished_run = id;
    view_.hooks.run_error = fails ? "pre_promote exited with code 1" : "";
    poke();
  });
}

Duration Shell::script_duration() {
  return draw(world_.random, 2ms, world_.random.chance(0.15) ? Duration(8s) : Duration(200ms));
}

void Shell::stop_after_script(uint64_t turn, const ha::StopPg& stop) {
  if (!world_.plan.scripts || stop.mode != ha::StopPg::Mode::fast || hook_orders_.stop_is_urgent)
    return stop_pg(turn, stop);
  run(script_duration(), [this, turn, stop] {
    const LaneState& local = lanes_[static_cast<size_t>(ha::Lane::local)];
    if (local.busy && local.turn == turn) stop_pg(turn, stop);
  });
}

}  // namespace pgdba::sim
