#include "ha/lock/support.h"

#include <algorithm>
#include <functional>

namespace pgdba::ha {

void Support::follow(const model::ClusterView& cluster, const std::string& self) {
  if (!cluster.term || cluster.revision == revision_) return;
  revision_ = cluster.revision;
  term_ = cluster.term->value.term;
  timeout.observe(cluster.term->value.failure_timeout, cluster.term->mod);
  sync.observe(cluster.sync ? cluster.sync->value : model::SyncState{}, cluster.sync ? cluster.sync->mod : 0);
  std::erase_if(recipients_, [&](const auto& each) {
    return !cluster.members.contains(each.first) &&
           !(cluster.sync && cluster.sync->value.standbys.contains(each.first));
  });
  for (const auto& [name, member] : cluster.members) {
    if (name != self && member.value.grants_lease) recipients_[name] = member.value.api_url;
  }
}

void Support::granted(const model::Heartbeat& heartbeat, BootTime sent_at) {
  if (heartbeat.term != term_ || sent_at <= released_at_) return;
  Grant& grant = grants_[heartbeat.to];
  if (sent_at > grant.sent_at) grant = {sent_at, heartbeat.timeout};
}

void Support::release(BootTime now) {
  released_at_ = now;
  grants_.clear();
}

Duration Support::shortest_timeout() const {
  Duration shortest{};
  for (const auto& [write, value] : timeout.all()) {
    if (value > Duration{} && (shortest == Duration{} || value < shortest)) shortest = value;
  }
  return shortest;
}

// The latest time that |V| - q grants reach. Zero: too few members have granted the lease.
template <class End>
BootTime Support::quorum_time(const model::SyncState& state, End end) const {
  std::vector<BootTime> times;
  for (const auto& [name, grant] : grants_) {
    if (state.standbys.contains(name)) times.push_back(end(grant));
  }
  const auto needed = static_cast<size_t>(std::max(1, static_cast<int>(state.standbys.size()) - state.quorum));
  if (times.size() < needed) return {};
  std::ranges::sort(times, std::greater{});
  return times[needed - 1];
}

std::optional<BootTime> Support::renewed_at() const {
  BootTime oldest = known() ? BootTime::max() : BootTime{};
  for (const auto& [write, state] : sync.all()) {
    oldest = std::min(oldest, quorum_time(state, [](const Grant& grant) { return grant.sent_at; }));
  }
  return oldest == BootTime{} ? std::nullopt : std::optional(oldest);
}

BootTime Support::until(Duration failure_timeout, BootTime without_voters) const {
  const auto end = [&](const Grant& grant) { return grant.sent_at + usable(std::min(grant.timeout, failure_timeout)); };
  BootTime earliest = known() ? BootTime::max() : BootTime{};
  for (const auto& [write, state] : sync.all()) {
    earliest = std::min(earliest, state.standbys.empty() ? without_voters : quorum_time(state, end));
  }
  return earliest;
}

}  // namespace pgdba::ha
