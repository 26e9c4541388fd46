// A data directory, and perhaps a server, that pgdba has not made: it becomes the first member of a new cluster as it
// is.
//
// Rule (G7). A running PostgreSQL without a guardian of its own is stopped, for nobody would end it when the lock is
// over. One alone goes on: started by somebody else, on data in which no cluster has left a record, while etcd names no
// cluster, or another one. There it cannot be a second writer. It takes the lock as it runs, and only under a guardian
// that watches it by a pidfd, finds its processes by folder and program, and calls it dead when its shared memory is
// unused (guardian/stranger.h). From then on it is a primary as any other: killed at the deadline, stopped at the sight
// of another owner. What a forked one has besides, that it ends with its guardian, it gets with its next start by us.
// Until then agent and guardian that die together leave it running, which is why it is shown as a restart that is
// pending; and why an agent that comes back to it, with its record on the disk now, stops it like any other.
//
// Invariant: data that was somebody's standby is never made a leader here, for its primary may live and have more.
#include <fmt/format.h>

#include "ha/impl.h"

namespace pgdba::ha {

using model::Key;
using model::KeyKind;

// Whether the running server is none of this cluster's business yet, so that nothing may end it.
bool Core::Impl::not_ours() const {
  if (stopped() || lease.owns_lock()) return false;
  // Also in the eyes of a reading from before its end.
  if (under_way<FinishRecovery>() || (new_cluster.backup.id != 0 && pg().measured_at < given.local_done_at))
    return true;
  const model::Newcomer& n = pg().newcomer;
  if (!n.started_elsewhere) return false;
  if (!rules.g7_only_unclaimed) return true;
  if (!n.unclaimed) return false;
  if (no_cluster()) return true;
  if (!pg().control || of_another_cluster()) return true;
  // Our own acquisition, whose answer is late.
  return c().leader && c().leader->value == self.name && c().leader->lease == lease.id() && lease.id() != 0;
}

void Core::Impl::leave_newcomer() {
  emit(Exit{0}, "the local server has not been adopted yet and keeps running");
  exiting = true;
}

// Of a running server that leads: watched from now on, or again after its guardian was killed. True: it has the step.
bool Core::Impl::attach_guardian() {
  if (!pg().newcomer.started_elsewhere || stopped()) return false;
  if (!pg().guardian_alive) {
    d.state = "attaching a guardian to this server";
    observe(20ms);
    if (local_ready()) emit(AttendPg{}, "PostgreSQL was started outside pgdba");
    return true;
  }
  // It had no start of ours, at which this would have been noted.
  if (!owner() || !c().term || c().term->value.leader != self.name) return false;
  auto record = c().timelines.find(c().term->value.timeline);
  if (record == c().timelines.end() || record->second.value.node != self.name) return false;
  auto known = pg().timeline_nonces.find(record->first);
  if (known != pg().timeline_nonces.end() && known->second == record->second.value.nonce) return false;
  observe(20ms);
  if (local_ready()) emit(RecordTimeline{record->first, record->second.value.nonce}, "the new local timeline");
  return true;
}

// Nobody leads, and etcd names no cluster. True: this data is a newcomer's, and was given what it needs.
bool Core::Impl::bring_in() {
  const model::Newcomer& n = pg().newcomer;
  if (!n.unclaimed || pg().pristine || pg().data != model::DataDir::present) return false;
  // Where a record tells of a cluster, here or with another member that has data, who leads is decided by what all
  // have.
  if (disk.record && !n.restored && (!pg().control || disk.record->system_id == pg().control->system_id)) return false;
  for (const auto& [name, word] : c().data) {
    if (name != self.name && !word.value.members.empty()) return false;
  }
  observe(100ms);
  for (const Completion& done : v->completed) {
    if (done.id != new_cluster.backup.id || done.outcome != Completion::Outcome::failed) continue;
    new_cluster.backup.retry_at = now + waits::kRetryLater;
    new_cluster.backup.problem = done.text;
  }
  if (n.standby || (n.started_elsewhere && running() && pg().answers->in_recovery)) {
    d.state =
        stopped()
            ? "this data directory belongs to a standby, and its primary may have newer data: start the agent on the "
              "primary first. To make this member the leader instead, remove standby.signal from the data directory"
            : "this server is a standby, and its primary may have newer data: start the agent on the primary first. To "
              "make this member the leader instead, stop the primary and run SELECT pg_promote() here";
    return true;
  }
  if (!self.tags.may_lead()) {
    d.state =
        "this member has data but cannot be promoted (nofailover): remove the tag until the cluster has been created";
    return true;
  }
  if (!n.obstacle.empty() || promotion_barred()) {
    d.state = n.obstacle.empty() ? why_promotion_barred() : n.obstacle;
    return true;
  }
  if (!present() || !local_ready() || !dcs_ready()) {
    d.state = under_way<FinishRecovery>() ? "finishing the recovery of the backup in this data directory"
                                          : "creating a new cluster from the existing data";
    return true;
  }
  if (n.started_elsewhere) {
    if (!running()) {
      d.state = "waiting for the running server to respond to the agent";
    } else if (!attach_guardian()) {
      lead_as_found(pg().answers->timeline, "creating a new cluster from the running server");
    }
    return true;
  }
  bring_in_stopped();
  return true;
}

// A start as a member would drop the target, and with it what the restore was made for.
bool Core::Impl::recovery_is_asked() {
  if (!stopped() || !pg().newcomer.recovery_asked || !present() || of_another_cluster()) return false;
  d.state =
      "the data directory contains a backup with recovery.signal, but its cluster still exists in etcd: stop all "
      "agents, delete the cluster's keys (etcdctl del --prefix NAMESPACE/SCOPE/), and start this agent first";
  return true;
}

void Core::Impl::bring_in_stopped() {
  if (!stopped()) {  // what an agent before this one had begun
    d.state = "stopping an abandoned recovery";
    if (pg().process == model::PgProcess::running) emit(StopPg{StopPg::Mode::fast, b.fast_stop}, d.state);
    return;
  }
  if (!pg().all_dead) {
    d.state = "waiting for all processes of the previous postmaster to exit";
    return;
  }
  if (pg().newcomer.to_recover) {
    d.state = "finishing the recovery of the backup in this data directory";
    if (now < new_cluster.backup.retry_at) {
      d.state = new_cluster.backup.problem;
      return wake(new_cluster.backup.retry_at);
    }
    new_cluster.backup.id = emit(FinishRecovery{}, "creating a new cluster from a restored backup");
    return;
  }
  if (!pg().wal_end) {
    measure("determining the timeline of the existing data");
    return;
  }
  lead_as_found(pg().wal_end->timeline, "creating a new cluster from the existing data");
}

// Also over the head of a member that is running initdb for it: its own transaction compares `initialize`, and what it
// has made is pristine.
void Core::Impl::lead_as_found(uint32_t timeline, const std::string& why) {
  d.state = why;
  Txn txn;
  txn.compares.push_back(unchanged(KeyKind::initialize, c().initialize));
  txn.compares.push_back(Compare{Key{KeyKind::leader, {}}, Compare::What::create, 0});
  txn.puts.emplace_back(Key{KeyKind::initialize, {}}, fmt::format("{}", pg().control->system_id), 0);
  if (!c().config) txn.puts.emplace_back(Key{KeyKind::config, {}}, PutBootstrapConfig{}, 0);
  take_lock(std::move(txn), "bootstrap", timeline, std::nullopt, why);
}

}  // namespace pgdba::ha
