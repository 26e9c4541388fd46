#include "ha/etcd/key_restoration.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>

#include "ha/election/acquisition.h"
#include "ha/etcd/disk_recovery.h"
#include "ha/etcd/etcd_tracker.h"
#include "ha/member/local_server.h"
#include "ha/step/keys.h"

namespace pgdba::ha {

using model::KeyKind;
using model::SyncState;
using model::TermRecord;

void KeyRestoration::restore(Step& step) {
  step.observe(100ms);
  // A member whose report is needed may remember nothing. The data on disk then decides.
  const bool compares_disks = !step.paused() && step.no_cluster() && !step.keys().term &&
                              step.now >= etcd_.reset_since() + 3 * step.budgets.ttl;
  if (!compares_disks) {
    step.say(Situation::etcd_replaced);
    return restore_from_memory(step);
  }
  if (recovery_.recover(step)) return;
  std::string comparison = step.state();  // it tells the operator what to do
  restore_from_memory(step);
  step.say(std::move(comparison));
}

void KeyRestoration::restore_from_memory(Step& step) {
  const model::ClusterView& known = etcd_.last_known();
  if (step.stopped() && known.term && known.term->value.leader != step.self.name && !step.paused())
    server_.start_standby(step, step.state());
  if (!step.actions.idle(Lane::local) || (step.stopped() && !step.pg().all_dead)) return;
  if (!step.dcs_ready() || !step.present() || !known.term || !known.initialize) return;
  const bool led_last = known.term->value.leader == step.self.name && known.term->value.term >= step.newest_term();
  if (!led_last && step.keys().leader && step.leader_name() == step.self.name) {
    // This member's keepalives would preserve the key of an old snapshot indefinitely.
    step.emit(Txn{{unchanged(KeyKind::leader, step.keys().leader)}, {}, {key_of(KeyKind::leader)}},
              "a restored etcd names a former leader");
    return;
  }
  if (known.initialize->value != std::to_string(step.pg().control->system_id)) return;
  if (led_last) return restore_as_leader(step);
  name_last_leader(step);
}

void KeyRestoration::add_remembered_keys(const Step& step, Txn& txn) const {
  const model::ClusterView& known = etcd_.last_known();
  create_cluster_keys(step, txn, known.initialize->value);
  for (const auto& [timeline, record] : known.timelines) {
    if (timeline + kTimelinesWritten <= known.timelines.rbegin()->first) continue;
    txn.puts.emplace_back(timeline_key(timeline), record.value, 0);
  }
}

void KeyRestoration::restore_as_leader(Step& step) {
  const model::ClusterView& keys = step.keys();
  const model::ClusterView& known = etcd_.last_known();
  if (keys.term && step.current_term() > step.newest_term()) return;
  const bool serving = step.is_primary();  // only in a pause
  if (serving && step.answers().timeline != known.term->value.timeline) return;
  const SyncState sync = known.sync ? known.sync->value : SyncState{};
  if (!sync.leader.empty() && sync.leader != step.self.name) return;
  int reports = 0;
  for (const auto& [name, member] : keys.members) {
    if (member.value.term > step.newest_term()) return;
    if (member.mod > *etcd_.reset_at() && member.value.term > 0 && sync.standbys.contains(name)) ++reports;
  }
  const int needed = static_cast<int>(sync.standbys.size()) - sync.quorum;
  if (reports < needed)
    return step.say("etcd was wiped or restored: {} of {} voters report no newer term", reports, needed);
  Txn txn{{unchanged(KeyKind::leader, keys.leader), unchanged(KeyKind::sync, keys.sync),
           unchanged(KeyKind::initialize, keys.initialize)},
          {},
          {}};
  add_remembered_keys(step, txn);
  // After a WAL-related PANIC the voters decide (H4), for which they need the keys.
  const bool complete =
      !step.rules.h4_not_behind_voters || (!step.pg().novote && !(step.stopped() && step.pg().exit_after_panic));
  Claim claim{complete ? "return" : kOnlyKeys, "the last leader is recreating the cluster's keys"};
  if (complete && !serving && !acquisition_.stopped_on_own_timeline(step)) {
    claim.timeline =
        std::max(acquisition_.next_timeline(step), known.timelines.empty() ? 1 : known.timelines.rbegin()->first + 1);
  }
  // A paused leader would not return from an ordinary term to a standby term, and could be promoted in it (C10).
  if (step.config().pause && known.term->value.cause == kStandbyTerm) {
    claim = {kStandbyTerm, "the last standby leader is recreating the cluster's keys"};
    claim.standby_term = &known.term->value;
  }
  if (!sync.leader.empty()) claim.sync = sync;
  claim.continues_term = serving;
  acquisition_.acquire(step, std::move(txn), claim);
}

// The last leader's agent may have been restarted since the reset. Another member then writes the term and the
// timelines, and a `sync` without standbys because it may have missed the last change. Only that leader can then lead.
//
// Every member that was ever seen must first report that it knows no newer term. A newer leader would be among them,
// and its data directory shows the timeline that it began.
void KeyRestoration::name_last_leader(Step& step) {
  const model::ClusterView& keys = step.keys();
  const TermRecord& last = etcd_.last_known().term->value;
  if (last.term < step.newest_term() || step.now < etcd_.reset_since() + 2 * step.budgets.ttl) return;
  if (keys.leader || (keys.term && step.current_term() >= last.term)) return;
  for (const std::string& name : etcd_.members_ever_seen()) {
    const auto member = keys.members.find(name);
    if (member == keys.members.end() || member->second.mod <= *etcd_.reset_at()) {
      return step.say(
          "etcd was wiped or restored: {}, the last leader, must recreate the keys; waiting for a reply from {}",
          last.leader, name);
    }
    if (member->second.value.term > step.newest_term()) return;
  }
  if (!etcd_.members_ever_seen().contains(last.leader)) return;
  Txn txn;
  txn.compares = {unchanged(KeyKind::leader, keys.leader), unchanged(KeyKind::sync, keys.sync),
                  unchanged(KeyKind::term, keys.term), unchanged(KeyKind::initialize, keys.initialize)};
  add_remembered_keys(step, txn);
  txn.puts.push_back(put(KeyKind::term, last));
  if (etcd_.last_known().sync) txn.puts.push_back(put(KeyKind::sync, SyncState{last.leader, 0, {}}));
  step.emit(std::move(txn), fmt::format("{} was the last leader, of term {}", last.leader, last.term));
}

}  // namespace pgdba::ha
