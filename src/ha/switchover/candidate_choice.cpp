#include "ha/switchover/candidate_choice.h"

#include <fmt/format.h>

#include <algorithm>
#include <tuple>

#include "ha/hooks/watchdog.h"
#include "ha/replica/topology.h"
#include "ha/slots/logical_slots.h"
#include "ha/waits.h"

namespace pgdba::ha {

// Empty if the member's tags and reports allow it to take over.
static std::string why_unfit(Step& step, const std::string& name, bool requested, bool checks_obstacles) {
  const model::Member& member = *step.member(name);
  if (!member.tags.may_lead()) return "cannot be promoted (nofailover)";
  if (step.has_voters() && !requested && !step.in_sync_set(name)) return "is not synchronous";
  if (member.leaving_sync) return "is about to be stopped or reinitialized";
  if (peer_watchdog_failed(step, name)) return "is not watchdog capable";
  if (checks_obstacles && step.view.switchover_obstacles.contains(name))
    return "could not serve as the primary: " + step.view.switchover_obstacles.at(name);
  return {};
}

CandidateChoice::Result CandidateChoice::choose(Step& step, const std::string& wanted, bool checks_obstacles) {
  if (!wanted.empty() && !step.keys().members.contains(wanted)) return {"", "candidate does not exist"};
  if (since_ == BootTime{}) {
    to_reach_ = step.answers().insert_lsn;
    since_ = step.now;
  }
  may_catch_up_ = false;
  Result result;
  // Copies of the logical slots first, then the higher failover_priority, then pgdba before Patroni, then the smaller
  // lag of replay and of flushing.
  std::tuple<bool, int, bool, uint64_t, uint64_t> best;
  const auto& rows = step.answers().replication;
  for (const auto& [name, key] : step.keys().members) {
    if (name == step.self.name || (!wanted.empty() && name != wanted)) continue;
    const model::Member& member = key.value;
    const std::string& candidate = name;
    const auto row = std::ranges::find_if(
        rows, [&](const auto& r) { return r.application_name == candidate && r.state == "streaming"; });
    std::string why = why_unfit(step, name, !wanted.empty(), checks_obstacles);
    if (why.empty() && row == rows.end()) {
      why = "does not stream from the leader";
      if (!relay_chain(step.keys(), name, member.tags).relays.empty() &&
          needs_direct_stream(step.keys(), step.config(), name, member.tags))
        may_catch_up_ = true;
    } else if (why.empty()) {
      const uint64_t lag = lag_bytes(step.answers().insert_lsn, row->flush);
      const bool lacks_slots = step.self.generated_config && !has_all_copies(step.keys(), member);
      const std::tuple rank(lacks_slots, -member.tags.failover_priority, !member.runs_pgdba(),
                            lag_bytes(step.answers().insert_lsn, row->replay), lag);
      if (lag > step.config().maximum_lag_on_failover && row->flush < to_reach_) {
        may_catch_up_ = true;
        why = fmt::format(
            "is {} bytes behind and has not caught up in {} s: try again when it has caught up, or under a lower write "
            "load",
            lag, std::chrono::round<std::chrono::seconds>(step.now - since_).count());
      } else if (result.name.empty() || rank < best) {
        result.name = name;
        best = rank;
      }
    }
    if (!why.empty()) result.refusal = fmt::format("{} {}", name, why);
  }
  if (result.name.empty() && result.refusal.empty()) result.refusal = "cluster does not have members except leader";
  return result;
}

bool CandidateChoice::awaits_catch_up(Step& step) const {
  step.observe(50ms);
  return may_catch_up_ && step.now < since_ + waits::kCandidateCatchesUp;
}

}  // namespace pgdba::ha
