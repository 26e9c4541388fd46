// etcd as a series of immutable versions, and the transaction that the agent builds from an ha::UpgradeWrite.
#include "sim/upgrade/cluster.h"

namespace pgdba::sim::upgrade {

Keys& Cluster::change_keys() {
  const auto next = std::make_shared<Keys>(*etcd_);
  ++next->revision;
  etcd_ = next;
  return *next;
}

// Returns how long the sender waits. The transaction can arrive after that, and after the sender's death.
Duration Cluster::send(const Member& from, Events::Fn transaction) {
  constexpr Duration kTimeout = 3s;
  const bool slow = now() < from.slow_until;
  if (now() < from.cut_until || (slow && random_.chance(0.2))) return kTimeout;
  const Duration delay = slow ? draw(random_, 50ms, 5s) : draw(random_, 1ms, 30ms);
  events_.after(delay, [this, id = from.agent->keys->cluster_id, transaction = std::move(transaction)] {
    if (id == etcd_->cluster_id) transaction();
  });
  return std::min(delay, kTimeout);
}

void Cluster::submit(Member& from, ha::UpgradeWrite write) {
  if (!write.system.empty()) {
    rollback_sent_ = write.record.phase == Phase::reverted;
    if (!faults_stopped_ && random_.chance(fault_rate_)) from.slow_until = now() + 1s;
    maybe_fail(2);
  }
  from.agent->write_at = now() + send(from, [this, &from, seen = from.agent->keys, write = std::move(write)] {
                           if (revision_of(seen->upgrade) == revision_of(etcd_->upgrade) &&
                               revision_of(seen->term) == revision_of(etcd_->term) &&
                               revision_of(seen->config) == revision_of(etcd_->config))
                             apply(from, write);
                         });
}

void Cluster::apply(const Member& from, const ha::UpgradeWrite& write) {
  constexpr std::array kPhases = {"announced", "draining", "converting", "aborted",
                                  "upgraded",  "finished", "reverting",  "reverted"};
  const model::Upgrade& record = write.record;
  const bool advances = !etcd_->in(record.phase);
  if (advances) {
    count(from.name, fmt::format("phase {}", kPhases.at(static_cast<size_t>(record.phase))));
    note(record.id, fmt::format("source {}, kept [{}], {} members {}", record.source, record.kept,
                                record.members.size(), record.error));
  }
  if (advances || random_.chance(0.1)) snapshots_.push_back(etcd_);
  if (record.phase == Phase::announced && commits_ > 0) decision_replaced_ = true;
  maybe_fail(advances ? 2 : 0.3);
  Keys& keys = change_keys();
  keys.record = record;
  keys.upgrade = keys.keyed(model::UpgradeKey{to_ms(record.hold), record.phase == Phase::announced, {}});
  if (write.leader) {
    keys.leader = keys.keyed(*write.leader);
    if (write.leader->empty()) keys.leader.reset();
    lock_expires_ = now() + 10s;
  }
  if (!write.term) return;
  keys.term = keys.keyed(*write.term);
  newest_term_ = std::max(newest_term_, write.term->term);
  if (!write.system.empty()) replace_system(keys, write);
}

void Cluster::replace_system(Keys& keys, const ha::UpgradeWrite& write) {
  const bool forward = write.record.on_new_version();
  if (forward) ++commits_;
  require(forward || named(write.record.kept).disk.data.can_start, write.record.kept,
          "rolled back to data that cannot start");
  if (!forward) acknowledged_ &= ~systems_[write.record.new_system].acknowledged;
  current_system_ = write.system;
  keys.initialize = keys.keyed(write.system);
  keys.config = keys.keyed(config_);
  keys.members.clear();
  keys.sync.reset();
  if (write.sync) keys.sync = keys.keyed(*write.sync);
  // The failover rules trust these keys.
  for (const Member& member : members_) {
    if (member.lost_disk || (member.name != write.leader && !(keys.sync && keys.may_elect(member.name)))) continue;
    const Directory& data = forward ? member.disk.staged : member.disk.data;
    require(keys.names(data) && data.has(acknowledged_), member.name,
            "is named as leader or voter without having all writes");
  }
}

void Cluster::expire_leases() {
  if (etcd_->leader && now() > lock_expires_) change_keys().leader.reset();
  for (const Member& member : members_) {
    if (now() > member.key_expires && etcd_->members.contains(member.name)) change_keys().members.erase(member.name);
  }
}

// Restored leases start again with their full time.
void Cluster::replace_etcd(Keys keys) {
  keys.cluster_id = next_id_++;
  etcd_ = std::make_shared<Keys>(std::move(keys));
  etcd_lost_ = true;
  lock_expires_ = now() + kTtl;
  for (Member& member : members_) member.key_expires = now() + kTtl;
}

}  // namespace pgdba::sim::upgrade
