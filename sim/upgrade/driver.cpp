// The agent's side of ha::Upgrader. A job has two halves, and can fail or be interrupted before and after each.
#include "sim/upgrade/cluster.h"

namespace pgdba::sim::upgrade {

using ha::UpgradeJob;

void Cluster::start_agent(Member& member) {
  Agent& agent = member.agent.emplace(Agent{ha::Upgrader(member.name, rules_), etcd_, next_id_++});
  agent.view.cluster = etcd_.get();
  agent.view.record = etcd_->record ? &*etcd_->record : nullptr;
  agent.view.mark = member.disk.mark;
  // The real agent also reads these only when it starts.
  const Directory& data = member.disk.data;
  agent.view.major = data.system.empty() ? member.disk.programs : data.major;
  agent.view.system = data.disabled ? "0" : data.system;
  agent.view.ttl = kTtl;
  agent.suspended = agent.upgrader.suspends_core(agent.view);
}

void Cluster::step_agent(Member& member) {
  if (member.server == Server::primary && now() >= member.deadline) member.server = Server::stopped;
  if (!member.agent) {
    if (now() >= std::max(member.down_until, member.cut_until)) start_agent(member);
    return;
  }
  Agent& agent = *member.agent;
  ha::UpgradeView& view = agent.view;
  if (now() >= std::max(member.stale_until, member.cut_until)) agent.keys = etcd_;
  view.cluster = agent.keys.get();
  view.record = agent.keys->record ? &*agent.keys->record : nullptr;
  if (agent.upgrader.suspends_core(view) != agent.suspended) return member.agent.reset();
  if (!agent.suspended) step_core(member);
  view.now = BootTime{} + now();
  if (view.record != nullptr && view.record->id == command_ && random_.chance(0.8)) view.command_seen = view.now;
  if (now() < agent.write_at) return;
  view.accepts_clients = !agent.suspended && member.server == Server::primary;
  view.has_standby = std::ranges::any_of(members_, [&](const Member& other) { return streams(other, member); });
  ha::UpgradeDecision decision = agent.upgrader.step(view);
  if (trace_ && std::exchange(agent.state, decision.state) != decision.state && !agent.state.empty())
    note(member.name, agent.state);
  if (decision.job) schedule_job(member, *decision.job, false);
  if (decision.write) submit(member, std::move(*decision.write));
  if (!decision.mark || now() < member.fails_until) return;
  constexpr std::array kStages = {"no mark", "joined", "installing", "installed", "outdated", "discarding"};
  note(member.name, kStages.at(static_cast<size_t>(decision.mark->stage)));
  const bool data_replaced = view.mark.stage == Stage::installing || view.mark.stage == Stage::discarding;
  view.mark = member.disk.mark = *decision.mark;
  if (data_replaced) member.agent.reset();
  maybe_fail(0.2);
}

void Cluster::schedule_job(Member& member, UpgradeJob job, bool begun) {
  const uint64_t id = member.agent->job = next_id_++;
  events_.after(draw_skewed(random_, 10ms, job == UpgradeJob::convert ? 3000ms : 500ms),
                [this, &member, job, begun, id] {
                  if (!member.agent || member.agent->job != id) return;
                  const bool fails = now() < member.fails_until;
                  const bool takes_effect = !fails || random_.chance(0.5);
                  if (!begun && takes_effect && begin_job(member, job)) return schedule_job(member, job, true);
                  ha::UpgradeJobResult result;
                  if (begun && takes_effect) result = complete_job(member, job);
                  if (fails || !begun) result.error = "the job failed";
                  member.agent->upgrader.job_ended(std::move(result), BootTime{} + now());
                });
}

bool Cluster::begin_job(Member& member, UpgradeJob job) {
  Disk& disk = member.disk;
  const model::Upgrade& record = disk.mark.record;
  if (job == UpgradeJob::convert || job == UpgradeJob::link || job == UpgradeJob::install || job == UpgradeJob::discard)
    require(member.server == Server::stopped, member.name, "changes the files of a running server");
  switch (job) {
    case UpgradeJob::checkpoint: return member.server == Server::primary;
    case UpgradeJob::convert: disk.data.disabled = true; return disk.data.system == record.old_system;
    case UpgradeJob::link:
      return named(record.source).agent && named(record.source).disk.staged.system == record.new_system;
    case UpgradeJob::undo: disk.data.disabled = false; return true;
    case UpgradeJob::install:
      disk.programs = record.to;
      if (disk.staged.system.empty()) return disk.data.major == record.to;
      if (disk.retired.system.empty()) disk.retired = std::exchange(disk.data, {});
      return true;
    case UpgradeJob::rehearse: return disk.data.can_start;
    case UpgradeJob::verify_primary: {
      const auto& leader = member.agent->keys->leader;
      return leader && serves(named(leader->value)) && now() >= named(leader->value).disk.data.rejects_logins_until;
    }
    case UpgradeJob::discard:
      require(!etcd_->in(Phase::reverted) || now() >= named(etcd_->record->kept).disk.data.rejects_logins_until,
              member.name, "deleted its data although it cannot log in to the primary");
      require(
          etcd_lost_ || !etcd_->in(Phase::upgraded) || etcd_->record->kept != member.name || disk.data.system.empty(),
          member.name, "deleted the data that was kept for a rollback");
      disk.programs = record.on_new_version() ? record.to : record.from;
      return true;
    default: return true;
  }
}

ha::UpgradeJobResult Cluster::complete_job(Member& member, UpgradeJob job) {
  Disk& disk = member.disk;
  switch (job) {
    case UpgradeJob::checkpoint:
    case UpgradeJob::rehearse:
    case UpgradeJob::verify_primary:
    case UpgradeJob::restore_passwords: break;
    case UpgradeJob::stop:
    case UpgradeJob::stop_standby:
      shut_down(member);
      return {"", disk.data.shut_down_as == (job == UpgradeJob::stop ? Server::primary : Server::standby),
              disk.data.checkpoint, disk.data.wal_end};
    case UpgradeJob::convert:
    case UpgradeJob::link:
      disk.staged = {};
      disk.staged.system = disk.mark.record.new_system;
      disk.staged.major = disk.mark.record.to;
      disk.staged.converted = disk.data.converted | disk.data.logged;
      disk.staged.inodes = disk.data.inodes;
      break;
    case UpgradeJob::install:
      if (!disk.staged.system.empty()) disk.data = std::exchange(disk.staged, {});
      break;
    case UpgradeJob::undo:
    case UpgradeJob::clean: disk.staged = disk.retired = {}; break;
    case UpgradeJob::discard: disk.data = {}; break;
  }
  check_copy_remains(member);
  return {};
}

void Cluster::shut_down(Member& member) {
  Directory& data = member.disk.data;
  if (member.server != Server::stopped && (faults_stopped_ || !random_.chance(fault_rate_ / 8))) {
    data.shut_down_as = member.server;
    if (member.server == Server::primary) {
      data.checkpoint = Lsn{next_id_++};
      data.wal_end = Lsn{next_id_++};
      replicate(member);
    }
  }
  member.server = Server::stopped;
}

}  // namespace pgdba::sim::upgrade
