#include "ops/restart_plan.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"

namespace pgdba::ops {

namespace {

constexpr std::string_view kBoundedByPrimary[] = {"max_connections", "max_locks_per_transaction",
                                                  "max_prepared_transactions", "max_wal_senders",
                                                  "max_worker_processes"};

bool lowers(const std::pair<const std::string, model::ValueChange>& change) {
  if (std::ranges::find(kBoundedByPrimary, change.first) == std::end(kBoundedByPrimary)) return false;
  auto old_value = parse_int(change.second.old_value);
  auto new_value = parse_int(change.second.new_value);
  return old_value && new_value && *new_value < *old_value;
}

// Patroni before 4.0 does not report which settings are pending, so any may have been lowered or raised.
bool lowers_some(const MemberSight& member) {
  if (!member.status) return false;
  const auto& reasons = member.status->pending_restart_reason;
  return reasons.empty() || std::ranges::any_of(reasons, lowers);
}

bool lowers_only(const MemberSight& member) {
  if (!member.status) return false;
  const auto& reasons = member.status->pending_restart_reason;
  return !reasons.empty() && std::ranges::all_of(reasons, lowers);
}

}  // namespace

RestartPlan plan_restart(const Sight& before, const std::vector<std::string>& names, bool pending) {
  RestartPlan plan;
  for (const std::string& name : names) {
    if (before.leader == name) plan.leader = name;
  }
  const MemberSight* leader = plan.leader.empty() ? nullptr : before.find(plan.leader);
  const bool lowered = pending && leader != nullptr && lowers_some(*leader);
  for (const std::string& name : names) {
    const MemberSight* member = before.find(name);
    if (name == plan.leader || member == nullptr) continue;
    if (!lowered || !lowers_only(*member)) plan.first.push_back(name);
    if (lowered && lowers_some(*member)) plan.then.push_back(name);
  }
  const bool synchronous =
      std::ranges::any_of(before.members, [](const MemberSight& member) { return member.in_sync(); });
  plan.hand_over = pending && !before.pause && leader != nullptr && !lowered &&
                   std::ranges::any_of(before.members, [&](const MemberSight& member) {
                     return member.name != plan.leader && member.state == "streaming" && member.status &&
                            !member.status->tags.nofailover && (member.in_sync() || !synchronous);
                   });
  return plan;
}

std::vector<std::string> left_to_restart(const Sight& now, std::vector<std::string> names, bool pending) {
  std::erase_if(names, [&](const std::string& name) {
    const MemberSight* member = now.find(name);
    return pending && member != nullptr && !member->pending_restart.value_or(true);
  });
  std::ranges::stable_partition(names, [&](const std::string& name) { return now.leader == name; });
  return names;
}

std::string RestartPlan::describe() const {
  std::vector<std::string> steps;
  if (!first.empty()) steps.push_back(join(first, ", "));
  if (!leader.empty()) steps.push_back(hand_over ? fmt::format("{} after a switchover", leader) : leader);
  if (!then.empty()) steps.push_back(join(then, ", "));
  return join(steps, ", then ");
}

}  // namespace pgdba::ops
