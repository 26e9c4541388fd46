// Fault injection. Most faults closely follow a step of the upgrade, where the short windows are.
#include "sim/upgrade/cluster.h"

namespace pgdba::sim::upgrade {

void Cluster::maybe_fail(double weight) {
  if (!random_.chance(fault_rate_ * weight)) return;
  events_.after(draw_skewed(random_, 1ms, 1500ms), [this] {
    if (!faults_stopped_) fail(members_[random_.below(members_.size())]);
  });
}

void Cluster::fail(Member& member) {
  const Time until = now() + draw_skewed(random_, 100ms, 30s);
  const auto begin = [&](const char* fault, Time& end) {
    count(member.name, fmt::format("fault: {}", fault));
    end = until;
  };
  switch (random_.below(14)) {
    case 0: member.agent.reset(); return begin("agent crash", member.down_until);
    case 1:
      member.agent.reset();
      member.server = Server::stopped;
      return begin("host crash", member.down_until);
    case 2: return begin("stale view", member.stale_until);
    case 3: return begin("etcd unreachable", member.cut_until);
    case 4: return begin("delayed and lost transactions", member.slow_until);
    case 5: return begin("replication lag", member.lags_until);
    case 6: return begin("failing jobs and marks", member.fails_until);
    case 7:
      return random_.chance(0.5) ? begin("open transaction", pooler_busy_until_)
                                 : begin("silent pooler", pooler_cut_until_);
    case 8: command_.clear(); return count("command", "fault: command crash");
    case 9:
      if (!member.runs_core() || member.server != Server::standby || !etcd_->sync) return;
      begin("delayed takeover", member.slow_until);
      return request_lock(member);
    case 10:
      for (Member& each : members_) {
        each.agent.reset();
        each.server = Server::stopped;
      }
      return begin("crash of all hosts", member.down_until);
    case 11: member.agent.reset(); return count(member.name, "fault: agent restart");
    default:
      if (!may_lose_disk_ && !may_lose_etcd_) damage_kept_member();
      if (may_lose_disk_) lose_disk(member);
      if (may_lose_etcd_) lose_etcd();
  }
}

// Before a rollback is requested, so that its checks can find the fault.
void Cluster::damage_kept_member() {
  if (etcd_lost_ || !etcd_->in(Phase::upgraded)) return;
  Member& kept = named(etcd_->record->kept);
  if (kept.disk.data.system != etcd_->record->old_system) return;
  if (random_.chance(0.5)) {
    count(kept.name, "fault: old programs removed");
    kept.disk.data.can_start = false;
  } else {
    count(kept.name, "fault: outdated replication password");
    const Time until = now() + draw(random_, 5s, 50s);
    for (Member& member : members_) {  // a member that was never converted has the same password
      if (member.disk.data.system == etcd_->record->old_system) member.disk.data.rejects_logins_until = until;
    }
  }
}

// Only when the cluster claims redundancy. A rollback depends on one disk as soon as its commit is sent.
void Cluster::lose_disk(Member& member) {
  const std::string kept = etcd_->record ? etcd_->record->kept : "";
  const auto can_continue = [&](const Member& other) {
    const Disk& disk = other.disk;
    if (&other == &member || other.name == kept || !other.can_sync || !etcd_->may_elect(other.name)) return false;
    if (etcd_->record && !etcd_->record->members.contains(other.name)) return false;
    if (disk.mark.stage == Stage::installing) return etcd_->names(disk.staged) && disk.staged.has(acknowledged_);
    const bool converts = disk.mark.stage == Stage::joined && disk.mark.record.new_system == current_system_;
    return (converts || etcd_->names(disk.data)) && disk.mark.stage != Stage::discarding &&
           disk.data.has(acknowledged_);
  };
  if ((rollback_sent_ && member.name == kept) || std::ranges::none_of(members_, can_continue)) return;
  count(member.name, "fault: disk loss");
  may_lose_disk_ = false;
  member.lost_disk = true;
  member.agent.reset();
  member.server = Server::stopped;
  member.disk = {};
}

void Cluster::lose_etcd() {
  if (commits_ == 0 && random_.chance(0.7)) return;
  if (snapshots_.empty() || random_.chance(0.3)) {
    count("etcd", "fault: etcd wiped");
    replace_etcd({});
  } else {
    // Such a member cannot distinguish the snapshot from the present.
    const auto is_unaware = [&](const Member& member) {
      const Disk& disk = member.disk;
      if (disk.mark.stage == Stage::installing) return disk.mark.record.new_system != current_system_;
      if (disk.mark.stage == Stage::outdated) return disk.mark.record.id != etcd_->record->id;
      return disk.mark.stage != Stage::discarding && !disk.data.system.empty() && disk.data.system != current_system_;
    };
    if (std::ranges::any_of(members_, is_unaware)) return;
    const Keys& snapshot = *snapshots_[random_.below(snapshots_.size())];
    count("etcd", "fault: etcd restored");
    if (snapshot.record)
      note(snapshot.record->id, fmt::format("restored in phase {}", static_cast<int>(snapshot.record->phase)));
    replace_etcd(snapshot);
  }
  may_lose_etcd_ = false;
}

}  // namespace pgdba::sim::upgrade
