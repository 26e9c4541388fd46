#include "ha/standby_cluster/standby_election.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "ha/election/acquisition.h"
#include "ha/election/eligibility.h"
#include "ha/etcd/disk_record.h"
#include "ha/etcd/etcd_tracker.h"
#include "ha/member/local_server.h"
#include "ha/replica/rejoin.h"
#include "ha/standby_cluster/remote_primary.h"
#include "ha/standby_cluster/standby_term.h"
#include "ha/step/keys.h"
#include "ha/step/timelines.h"

namespace pgdba::ha {

using model::KeyKind;

bool StandbyElection::applies(const Step& step, bool claimed) const {
  if (step.keys().leader && step.leader_name() != step.self.name) return false;
  if (!step.no_cluster()) return step.in_standby_term();
  // Data that has never belonged to a cluster can begin a standby cluster. Otherwise rule D2 selects the leader.
  const bool remembered = std::ranges::any_of(step.keys().data, [&](const auto& each) {
    return each.first != step.self.name && !each.second.value.members.empty();
  });
  return step.of_remote_primary() && step.present() && !step.pg().pristine && (claimed || !disk_.record()) &&
         !remembered;
}

void StandbyElection::create_cluster(Step& step) {
  if (!step.stopped() && !step.is_standby())
    return step.say(
        "standby_cluster is set, but the local server is not a running standby: stop it, or remove standby_cluster");
  step.say("creating a standby cluster from the local data");
  if (!step.local_ready() || !step.self.tags.may_lead()) return;
  Txn txn{{unchanged(KeyKind::initialize, step.keys().initialize)}, {}, {}};
  create_cluster_keys(step, txn, std::to_string(step.pg().control->system_id));
  standby_term_.begin(step, std::move(txn), "initialized a new standby cluster");
}

// Why this member leaves the lock to another one; empty if it does not.
std::string StandbyElection::why_defer(Step& step) {
  step.probe_all(300ms);
  const model::ClusterView& keys = step.keys();
  // A preferred member may be unable to acquire the lock.
  const bool defers = step.now < etcd_.leader_seen_at() + step.budgets.ttl;
  const std::string candidate =
      keys.failover && !keys.failover->value.scheduled_at ? keys.failover->value.candidate : "";
  const bool lacks_wal = lacks_demoted_wal(step);
  if (candidate == step.self.name && !lacks_wal) return {};
  if (defers && candidate != step.self.name && keys.members.contains(candidate))
    return candidate + " was requested as the leader";
  const auto own = own_position(step);
  std::set<std::string> silent =
      disk_.record() ? disk_.record()->members : std::set<std::string>{keys.term->value.leader};
  silent.erase(step.self.name);
  for (const auto& [name, member] : keys.members) {
    if (name == step.self.name) continue;
    const Peer* peer = step.peer(name);
    if (peer == nullptr || peer->answered_at <= etcd_.leader_seen_at()) return "requesting the position of " + name;
    if (peer->no_data) silent.erase(name);
    if (!peer->api_answered || !peer->position) continue;
    silent.erase(name);
    const model::Position theirs = position_on(step, peer->timeline, *peer->position);
    const bool competes =
        defers && member.value.tags.may_lead() && !(step.lock_was_released() && name == keys.term->value.leader);
    if (theirs > own && (competes || (lacks_wal && member.value.tags.may_lead()))) return name + " is ahead";
    if (theirs > own && lacks_wal && !remote_.supersedes_local_wal(step)) {
      return fmt::format(
          "only {0} has the WAL that was written before the demotion, and it cannot lead; remove its nofailover tag, "
          "then run: pgdba cluster reload {0}",
          name);
    }
    if (competes && theirs == own && member.value.tags.failover_priority > step.self.tags.failover_priority)
      return name + " has the same WAL position and a higher failover_priority";
  }
  if (!lacks_wal || silent.empty()) return {};
  return fmt::format(
      "this member lacks WAL that was written before the demotion, and {} may have it; to continue without it, run: "
      "pgdba cluster recover",
      *silent.begin());
}

void StandbyElection::compete(Step& step) {
  step.observe(50ms);
  if (!step.dcs_ready()) return;
  if (step.no_cluster()) return create_cluster(step);
  if (step.of_another_cluster()) return refuse_foreign_data(step);
  const bool eligible = step.present() && step.self.tags.may_lead() && !eligibility_.stands_back(step);
  if (step.keys().leader) {
    if (eligible && !lacks_demoted_wal(step)) return standby_term_.begin(step, {}, "resuming as the standby leader");
    step.emit(Txn{{unchanged(KeyKind::leader, step.keys().leader)}, {}, {key_of(KeyKind::leader)}},
              "the leader lock names this member, which cannot resume as the standby leader", TxnFor::release);
    return;
  }
  if (!step.present()) {
    step.say("waiting for a standby leader to clone from");
    const auto could_lead = [&](const auto& m) { return step.may_take_over(m.first, m.second.value); };
    if (!step.unreadable() && std::ranges::none_of(step.keys().members, could_lead))
      remote_.copy(step, "no member has data", true);
    return;
  }
  if (step.stopped()) server_.start_standby(step, "no standby leader yet");
  if (known_local_wal(step).timeline == step.leader_timeline() && etcd_.mark_streamed_timeline(step)) return;
  // A server that needs WAL or a rewind before it can start gets them only from a leader.
  if (!eligible || (!step.running() && step.now < etcd_.leader_seen_at() + step.budgets.ttl)) return;
  if (const std::string why = why_defer(step); !why.empty()) return step.say("no standby leader: " + why);
  Txn txn;
  if (step.failover_requested()) txn.puts.push_back(put(KeyKind::failover, model::FailoverRequest{}));
  standby_term_.begin(step, std::move(txn), "this is the most advanced reachable member of the standby cluster");
}

}  // namespace pgdba::ha
