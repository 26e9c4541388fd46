// The operator's commands, with the preconditions that the command line and the REST API check.
#include "sim/upgrade/cluster.h"

namespace pgdba::sim::upgrade {

void Cluster::step_operator() {
  Member& member = members_[random_.below(members_.size())];
  if (!member.agent) return;
  const Keys& seen = *member.agent->keys;
  if (!etcd_->initialize) {
    const bool has_primary = std::ranges::count(members_, Server::primary, &Member::server) > 0;
    if (has_primary || seen.initialize || !member.runs_core() || !member.disk.data.has(acknowledged_) ||
        !random_.chance(0.2))
      return;
    count(member.name, "operator: recover");
    systems_[member.disk.data.system].acknowledged &= acknowledged_;
    recreate_keys(member);
  } else if (seen.in(Phase::upgraded) || seen.in(Phase::reverting)) {
    end_upgrade(member);
  } else if (attempts_left_ > 0 && member.runs_core() && serves(member) && random_.chance(0.5)) {
    start_upgrade(member);
  }
}

void Cluster::start_upgrade(Member& source) {
  const Keys& seen = *source.agent->keys;
  if ((seen.record && seen.record->open()) || !seen.members.contains(source.name) ||
      revision_of(seen.leader) != source.lock)
    return;
  if (seen.members.size() < members_.size() && random_.chance(0.95)) return;
  model::Upgrade record;
  for (const auto& [name, key] : seen.members) {
    const Member& member = named(name);
    if (!member.runs_core() || member.disk.mark.stage != Stage::none || member.server == Server::stopped ||
        !seen.names(member.disk.data))
      return;
    record.members[name].can_sync = member.can_sync;
    if (seen.members.size() >= 3 && name != source.name && (record.kept.empty() || random_.chance(0.5)))
      record.kept = name;
  }
  command_ = record.id = record.new_system = fmt::format("upgrade{}", next_id_++);
  record.old_system = source.disk.data.system;
  record.from = source.disk.data.major;
  record.to = record.from + 1;
  record.source = source.name;
  record.terminate_clients = random_.chance(0.3);
  --attempts_left_;
  submit(source, ha::Upgrader::announce(std::move(record), seen));
}

void Cluster::end_upgrade(Member& member) {
  const Keys& seen = *member.agent->keys;
  model::Upgrade record = *seen.record;
  const bool has_old_data =
      member.disk.mark.stage == Stage::outdated && member.agent->view.system == member.disk.mark.record.old_system;
  if (record.phase == Phase::upgraded && !faults_stopped_ && member.name == record.kept && has_old_data &&
      random_.chance(0.15))
    return submit(member, ha::Upgrader::request_rollback(std::move(record), seen));
  const bool finishes = seen.leader && serves(named(seen.leader->value));
  const bool cancels =
      record.phase == Phase::reverting && !etcd_lost_ && (!faults_stopped_ || !named(record.kept).disk.data.can_start);
  if (!(finishes || cancels) || !random_.chance(faults_stopped_ ? 0.5 : 0.02)) return;
  record.phase = Phase::finished;
  submit(member, {std::move(record)});
}

// Permitted only where etcd no longer has the record from which the agents could decide.
void Cluster::repair() {
  const auto primary = std::ranges::find_if(members_, [&](const Member& member) { return serves(member); });
  if (primary == members_.end()) {
    if (!etcd_lost_) return;
    count("etcd", "operator: delete the keys");
    return replace_etcd({});
  }
  for (Member& member : members_) {
    const model::UpgradeMark& mark = member.disk.mark;
    const bool missed_two = mark.stage == Stage::outdated && mark.record.new_system != current_system_;
    if (!(etcd_lost_ || decision_replaced_) || !(member.runs_core() || missed_two) || etcd_->names(member.disk.data))
      continue;
    count(member.name, "operator: empty a data directory");
    member.agent.reset();
    member.server = Server::stopped;
    member.disk.data = {};
    member.disk.programs = primary->disk.data.major;
  }
}

}  // namespace pgdba::sim::upgrade
