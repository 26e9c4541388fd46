// An abstract failover core. It elects only a member with all writes of its own system identifier, and disables the
// previous primary of that identifier. It gives no protection across identifiers, which is the task of ha::Upgrader.
#include "sim/upgrade/cluster.h"

namespace pgdba::sim::upgrade {

bool Cluster::serves(const Member& member) const {
  return member.server == Server::primary && now() < member.deadline &&
         systems_.at(member.disk.data.system).leader == &member;
}

bool Cluster::streams(const Member& standby, const Member& primary) const {
  return standby.server == Server::standby && standby.upstream == &primary && now() >= standby.lags_until &&
         standby.disk.data.system == primary.disk.data.system && serves(primary);
}

void Cluster::replicate(const Member& primary) {
  for (Member& standby : members_) {
    if (!streams(standby, primary)) continue;
    standby.disk.data.logged = primary.disk.data.logged;
    standby.disk.data.checkpoint = primary.disk.data.checkpoint;
    standby.disk.data.wal_end = primary.disk.data.wal_end;
  }
}

void Cluster::start_server(Member& member, Server role) {
  Directory& data = member.disk.data;
  require(!data.disabled, member.name, "started a directory that pg_upgrade has disabled");
  require(std::exchange(started_major_[data.inodes], data.major) <= data.major, member.name,
          "started an old directory after the new one");
  data.shut_down_as.reset();
  member.server = role;
  if (role != Server::primary || !serves(member)) return;
  note(member.name, "primary of " + data.system);
  require(data.has(acknowledged_), member.name, "became the primary without all acknowledged writes");
  for (const Member& other : members_)
    require(&other == &member || !serves(other), member.name, "two versions accept writes");
}

void Cluster::step_core(Member& member) {
  const Keys& seen = *member.agent->keys;
  if (now() >= member.cut_until) {
    model::Member key;
    key.role = member.server == Server::primary ? model::Role::primary : model::Role::replica;
    key.term = seen.term ? seen.term->value.term : 0;
    member.key_expires = now() + kTtl;
    if (const auto own = etcd_->members.find(member.name); own == etcd_->members.end() || own->second.value != key) {
      Keys& keys = change_keys();
      keys.members[member.name] = keys.keyed(key);
    }
  }
  if (member.server == Server::primary) return lead(member);
  if (seen.leader && seen.leader->value != member.name) return follow(member, named(seen.leader->value));
  request_lock(member);
}

void Cluster::lead(Member& member) {
  const Keys& seen = *member.agent->keys;
  const bool replaced = seen.cluster_id > member.lock_etcd;
  if (replaced && &seen == etcd_.get() && serves(member) && random_.chance(0.8)) return recreate_keys(member);  // W13
  if (replaced || (seen.cluster_id == member.lock_etcd && seen.revision >= member.lock &&
                   revision_of(seen.leader) != member.lock)) {
    member.server = Server::stopped;
    return;
  }
  if (member.deadline > now() + kTtl * 5 / 6) return;
  if (seen.sync && seen.term && seen.term->value.failure_timeout > Duration{}) {
    for (const std::string& name : seen.sync->value.standbys) {
      if (named(name).runs_core() && streams(named(name), member)) member.deadline = now() + kTtl;
    }
  }
  if (now() < member.cut_until || etcd_->cluster_id != member.lock_etcd || revision_of(etcd_->leader) != member.lock)
    return;
  member.deadline = lock_expires_ = now() + kTtl;
  const bool current = revision_of(seen.term) == revision_of(etcd_->term);
  Keys& keys = change_keys();
  keys.beat = keys.keyed(model::Beat{});
  if (!keys.sync || !current) return;
  replicate(member);
  keys.sync = keys.keyed(model::SyncState{member.name, 0, {}});
  for (const Member& other : members_) {
    if (other.can_sync && streams(other, member)) keys.sync->value.standbys.insert(other.name);
  }
}

void Cluster::follow(Member& member, const Member& leader) {
  Directory& data = member.disk.data;
  if (data.system.empty() && serves(leader) && member.disk.programs == leader.disk.data.major && random_.chance(0.2)) {
    note(member.name, "cloned");
    data = leader.disk.data;
    data.inodes = next_id_++;
  }
  if (!member.agent->keys->names(data)) return;
  member.upstream = &leader;
  if (member.server == Server::stopped) start_server(member, Server::standby);
}

void Cluster::request_lock(Member& member) {
  Agent& agent = *member.agent;
  if (now() < agent.acquire_at || !agent.keys->names(member.disk.data) || !agent.keys->may_elect(member.name)) return;
  agent.acquire_at =
      now() + 300ms + send(member, [this, &member, seen = agent.keys, id = agent.id] {
        if (revision_of(seen->term) != revision_of(etcd_->term) ||
            revision_of(seen->leader) != revision_of(etcd_->leader))
          return;
        require(!etcd_->in(Phase::converting) && !etcd_->in(Phase::reverting), member.name,
                "acquired the lock during a change of version");
        if (!seen->names(member.disk.data) || !member.disk.data.has(systems_[member.disk.data.system].acknowledged))
          return;
        take_lock(member);
        if (member.agent && member.agent->id == id) start_server(member, Server::primary);
      });
}

void Cluster::take_lock(Member& member) {
  Keys& keys = change_keys();
  keys.leader = keys.keyed(member.name);
  keys.term = keys.keyed(model::TermRecord{++newest_term_, member.name, "", "failover", 1, replica_lease_ ? 1s : 0s});
  if (keys.sync) {
    model::SyncState& sync = keys.sync->value;
    sync.standbys.insert(std::exchange(sync.leader, member.name));
    sync.standbys.erase(member.name);
  }
  member.lock = keys.revision;
  member.lock_etcd = keys.cluster_id;
  member.deadline = lock_expires_ = now() + kTtl;
  systems_[member.disk.data.system].leader = &member;
}

void Cluster::recreate_keys(Member& member) {
  Keys& keys = change_keys();
  current_system_ = member.disk.data.system;
  keys.initialize = keys.keyed(current_system_);
  keys.config = keys.keyed(config_);
  if (config_.synchronous_mode != model::SyncMode::off) keys.sync = keys.keyed(model::SyncState{member.name, 0, {}});
  take_lock(member);
  start_server(member, Server::primary);
}

}  // namespace pgdba::sim::upgrade
