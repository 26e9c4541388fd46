#include "ha/sync/sole_standby.h"

#include <algorithm>

namespace pgdba::ha {

std::optional<std::string> sole_standby_of(const model::ClusterView& cluster, std::set<std::string> registered,
                                           const std::string& self) {
  if (!cluster.sync || cluster.sync->value.leader != self || cluster.sync->value.standbys.size() != 1) return {};
  const std::string& standby = *cluster.sync->value.standbys.begin();
  registered.insert({self, standby});
  for (const auto& [name, member] : cluster.members) registered.insert(name);
  return registered.size() == 2 ? std::optional(standby) : std::nullopt;
}

void SoleStandby::follow(const model::ClusterView& cluster) {
  if (cluster.revision == revision_) return;
  revision_ = cluster.revision;
  for (const auto& [name, member] : cluster.members) addresses_[name] = {member.value.conn_url, member.value.api_url};
}

void SoleStandby::responded(const std::string& name, BootTime at) {
  if (name != name_) return;
  responded_at_ = std::max(responded_at_, at);
  unanswered_since_.reset();
}

SoleStandby::Watch SoleStandby::watch(const Input& input, BootTime now) {
  const auto addresses = addresses_.find(input.name);
  if (addresses == addresses_.end()) return {};
  if (input.name != name_ || now > watched_at_ + input.timeout / 3) {
    name_ = input.name;
    unanswered_since_.reset();
    confirmed_at_ = now;
  }
  watched_at_ = now;
  if (input.confirmed && (input.confirmed != confirmed_ || *input.confirmed >= input.flushed)) confirmed_at_ = now;
  confirmed_ = input.confirmed;

  const Duration interval = input.timeout / 10;
  const BootTime ping_at = std::max(responded_at_ + input.timeout / 6, pinged_at_ + interval);
  Watch out;
  out.next = now >= ping_at ? now + interval : ping_at;
  if (now >= ping_at) {
    pinged_at_ = now;
    unanswered_since_ = unanswered_since_.value_or(now);
    out.ping = PingLeader{name_, addresses->second.conn_url, addresses->second.api_url, input.timeout};
  }
  if (!unanswered_since_) return out;
  const BootTime silent_at = std::max(*unanswered_since_, confirmed_at_) + input.timeout;
  out.overdue = true;
  out.silent = now >= silent_at;
  if (!out.silent) out.next = std::min(out.next, silent_at);
  return out;
}

}  // namespace pgdba::ha
