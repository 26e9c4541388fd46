#include "pool/servers/reachability.h"

#include <algorithm>
#include <utility>

namespace pgdba::pool {

namespace {

// A longer interval between two rounds means that this process was suspended.
constexpr Micros kLongestRound = 6s;
// What a leader wrote just before it died can arrive this much later.
constexpr Micros kLateActivity = 3s;
// An election in etcd extends every lease.
constexpr Micros kLockExpiryMargin = 5s;

// The name is HOST-PORT or HOST-pid-PID, followed by @ADDRESS if an agent has registered it.
std::string_view host_of_pooler(std::string_view name) {
  constexpr std::string_view kPid = "-pid";
  name = name.substr(0, name.rfind('-'));
  if (name.ends_with(kPid)) name.remove_suffix(kPid.size());
  return name;
}

}  // namespace

LeaderStatus leader_status_from(std::span<const AgentReply> replies) {
  const auto may_lead = [](const AgentReply& reply) { return reply.responded ? reply.leads : reply.last_leader; };
  const auto responses = std::ranges::count_if(replies, &AgentReply::responded);
  const bool isolated = responses < (replies.size() == 1 ? 1 : 2);
  return isolated || std::ranges::any_of(replies, may_lead) ? LeaderStatus::unknown : LeaderStatus::none;
}

bool on_same_host(std::string_view pooler, std::string_view other) {
  return host_of_pooler(pooler) == host_of_pooler(other);
}

void Reachability::observe(const Observation& round) {
  const bool suspended = observed_at_ != 0 && over(observed_at_, round.ended, kLongestRound);
  observed_at_ = round.ended;
  const bool other_leader = std::exchange(leadership_, round.leadership) != round.leadership;
  if (round.exempt || round.leader == LeaderStatus::none || (round.leader == LeaderStatus::known && round.port_open)) {
    failing_since_ = 0;
    unreachable_ = false;
    return;
  }
  if (unreachable_) return;
  if (failing_since_ == 0 || other_leader) failing_since_ = round.began;
  if (suspended) failing_since_ = round.ended;
  failing_since_ = std::max(failing_since_, round.acknowledged_at);
  const bool may_be_dead =
      round.leader == LeaderStatus::known && !over(failing_since_, round.leader_active_at, kLateActivity);
  const Micros limit = may_be_dead ? std::max(kUnreachableAfter, round.ttl + kLockExpiryMargin) : kUnreachableAfter;
  unreachable_ = round.ended - failing_since_ >= limit.count();
}

}  // namespace pgdba::pool
