#include "ha/replica/topology.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "model/tags.h"

namespace pgdba::ha {

namespace {

bool holds_leader_key(const model::ClusterView& cluster, const std::string& name) {
  return cluster.leader && cluster.leader->value == name;
}

}  // namespace

RelayChain relay_chain(const model::ClusterView& cluster, const std::string& name, const model::Tags& tags) {
  RelayChain chain;
  if (holds_leader_key(cluster, name)) return chain;
  for (const model::Tags* current = &tags; !model::is_nostream(*current);) {
    const auto next = cluster.members.find(model::replicates_from(*current));
    if (next == cluster.members.end() || holds_leader_key(cluster, next->first)) return chain;
    if (next->first == name) return {{}, false, !chain.relays.empty()};
    if (const auto repeated = std::ranges::find(chain.relays, next->first); repeated != chain.relays.end()) {
      chain.relays.erase(repeated + 1, chain.relays.end());
      return chain;
    }
    chain.relays.push_back(next->first);
    current = &next->second.value.tags;
  }
  chain.from_archive = true;
  return chain;
}

bool is_current_standby(const model::ClusterView& cluster, const model::Member& member) {
  const auto found = cluster.members.find(cluster.leader ? cluster.leader->value : "");
  if (found == cluster.members.end()) return false;
  const model::Member& leader = found->second.value;
  if (leader.runs_pgdba() && cluster.term && leader.ready_term < cluster.term->value.term) return false;
  return member.state == model::PgState::running && member.role == model::Role::replica && !member.leaving_sync &&
         !member.lacks_wal && member.timeline != 0 && member.timeline == leader.timeline;
}

bool needs_direct_stream(const model::ClusterView& cluster, const model::DynamicConfig& config, const std::string& name,
                         const model::Tags& tags) {
  const auto no_direct_standby = [&](auto qualifies) {
    return std::ranges::none_of(cluster.members, [&](const auto& entry) {
      const model::Member& member = entry.second.value;
      return !holds_leader_key(cluster, entry.first) && member.replication_state == "streaming" &&
             !member.leaving_sync && qualifies(member.tags) &&
             relay_chain(cluster, entry.first, member.tags).relays.empty();
    });
  };
  if (cluster.failover && cluster.failover->value.present() && tags.may_lead()) {
    const std::string& candidate = cluster.failover->value.candidate;
    if (candidate == name) return true;
    if (candidate.empty() && no_direct_standby([](const model::Tags& other) { return other.may_lead(); })) return true;
  }
  const bool strict = config.synchronous_mode != model::SyncMode::off && config.synchronous_mode_strict;
  return strict && cluster.sync && model::may_be_synchronous(tags) && no_direct_standby(model::may_be_synchronous);
}

std::string usable_relay(const model::ClusterView& cluster, const model::DynamicConfig& config, const std::string& name,
                         const model::Tags& tags) {
  const RelayChain chain = relay_chain(cluster, name, tags);
  if (chain.relays.empty() || needs_direct_stream(cluster, config, name, tags)) return {};
  const model::Member& relay = cluster.members.at(chain.relays.front()).value;
  const bool receives_wal =
      relay.replication_state == "streaming" || (chain.from_archive && !relay.replication_state.empty());
  return receives_wal && is_current_standby(cluster, relay) ? chain.relays.front() : "";
}

bool relays_to_candidate(const model::ClusterView& cluster, const std::string& name) {
  return std::ranges::any_of(cluster.members, [&](const auto& entry) {
    const RelayChain chain = relay_chain(cluster, entry.first, entry.second.value.tags);
    return entry.second.value.tags.may_lead() && !chain.from_archive && std::ranges::count(chain.relays, name) > 0;
  });
}

std::string failover_obstacle(const model::ClusterView& cluster, bool synchronous) {
  std::vector<std::string> excluded;
  for (const auto& [name, member] : cluster.members) {
    const model::Tags& tags = member.value.tags;
    if (holds_leader_key(cluster, name) || !tags.may_lead()) continue;
    if (synchronous && cluster.sync && cluster.sync->value.standbys.contains(name)) return {};
    const RelayChain chain = relay_chain(cluster, name, tags);
    if (chain.from_archive || (synchronous && !chain.relays.empty())) {
      excluded.push_back(name);
    } else if (!synchronous || !tags.nosync) {
      return {};
    }
  }
  if (excluded.empty()) return {};
  return fmt::format("{} ({}); change the tags replicatefrom, nostream or nofailover, then run: pgdba cluster reload",
                     synchronous ? "automatic failover is impossible: no candidate streams from the leader"
                                 : "automatic failover is unreliable: all candidates depend on the WAL archive",
                     join(excluded, ", "));
}

}  // namespace pgdba::ha
