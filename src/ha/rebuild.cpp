// An etcd that was wiped or restored while agents ran on (W13): what they remember decides who writes the keys again.
#include <algorithm>
#include <fmt/format.h>

#include "ha/impl.h"

namespace pgdba::ha {

using model::Key;
using model::KeyKind;

// etcd was wiped or restored from an old snapshot (W13). Only the leader of the newest term that this agent remembers may
// write the cluster's keys again, with the sync set as it was, and only on the word of |V| - q voters that they have seen
// no newer term: any q + 1 voters who could have elected somebody else share one with them.
void Core::Impl::restore_cluster() {
  observe(100ms);
  // Somebody of whom this needs a word may remember nothing: then the disks decide.
  if (!paused() && no_cluster() && !c().term && now >= etcd.reset_since + 3 * b.ttl && recover()) return;
  say(Situation::etcd_replaced);
  if (stopped() && etcd.last_known.term && etcd.last_known.term->value.leader != self.name && !paused()) start_standby(d.state);
  if (!lane_idle(Lane::local) || (stopped() && !pg().all_dead)) return;
  if (!dcs_ready() || !present() || !etcd.last_known.term || !etcd.last_known.initialize) return;
  if (etcd.last_known.term->value.leader != self.name || etcd.last_known.term->value.term < newest_term) {
    // An old snapshot may name us, and our keepalives would keep the key alive for ever.
    if (c().leader && c().leader->value == self.name) {
      emit(Txn{{unchanged(KeyKind::leader, c().leader)}, {}, {Key{KeyKind::leader, {}}}}, "a restored etcd names a former leader", TxnFor::upkeep);
      return;
    }
    return name_last_leader();
  }
  if (etcd.last_known.initialize->value != fmt::format("{}", pg().control->system_id)) return;
  if (c().term && c().term->value.term > newest_term) return;
  const bool serving = running() && !pg().answers->in_recovery;  // in pause, where nothing has stopped it
  if (serving && pg().answers->timeline != etcd.last_known.term->value.timeline) return;
  model::SyncState same = etcd.last_known.sync ? etcd.last_known.sync->value : model::SyncState{};
  if (!same.leader.empty() && same.leader != self.name) return;
  int words = 0;
  for (const auto& [name, member] : c().members) {
    if (member.value.term > newest_term) return;
    if (member.mod > *etcd.reset_at && member.value.term > 0 && same.standbys.contains(name)) ++words;
  }
  int needed = static_cast<int>(same.standbys.size()) - same.quorum;
  if (words < needed) {
    d.state = fmt::format("etcd was wiped or restored: {} of {} voters report no newer term", words, needed);
    return;
  }
  Txn txn;
  txn.compares.push_back(unchanged(KeyKind::leader, c().leader));
  txn.compares.push_back(unchanged(KeyKind::sync, c().sync));
  txn.compares.push_back(unchanged(KeyKind::initialize, c().initialize));
  txn.puts.emplace_back(Key{KeyKind::initialize, {}}, etcd.last_known.initialize->value, 0);
  if (!c().config) txn.puts.emplace_back(Key{KeyKind::config, {}}, PutBootstrapConfig{}, 0);
  for (const auto& [timeline, record] : etcd.last_known.timelines) {
    if (timeline + kTimelinesWritten <= etcd.last_known.timelines.rbegin()->first) continue;
    txn.puts.emplace_back(Key{KeyKind::timeline, fmt::format("{}", timeline)}, record.value, 0);
  }
  // After a PANIC on our WAL the voters decide (H4), which they can once the keys are there.
  const bool whole = !rules.h4_not_behind_voters || (!pg().novote && !(stopped() && pg().exit_after_panic));
  std::optional<uint32_t> begins;
  if (whole && !serving && !at_rest_on_own_timeline()) {
    const uint32_t after_known = etcd.last_known.timelines.empty() ? 1 : etcd.last_known.timelines.rbegin()->first + 1;
    begins = std::max(next_timeline(), after_known);
  }
  std::optional<model::SyncState> sync_again;
  if (!same.leader.empty()) sync_again = same;
  take_lock(std::move(txn), whole ? "return" : kOnlyKeys, begins, sync_again, "the last leader is recreating the cluster's keys", serving);
}

// The agent of the last leader may have been restarted since etcd was replaced, and remember nothing. Somebody who does
// names it: term and timelines as they were, and "leader only" in place of a sync set of which we may have missed the
// last change. So nobody but that leader may lead, and it has every acknowledged write.
//
// That it is the last one is the word of every member that was ever seen here: each says, after the reset, that it knows
// of no newer term. A newer leader would be one of them; its data directory knows the timeline that it began, whatever its
// agent has forgotten (note_cluster()).
void Core::Impl::name_last_leader() {
  if (etcd.last_known.term->value.term < newest_term || now < etcd.reset_since + 2 * b.ttl) return;
  if (etcd.last_known.initialize->value != fmt::format("{}", pg().control->system_id)) return;
  if (c().leader || (c().term && c().term->value.term >= etcd.last_known.term->value.term)) return;
  for (const std::string& name : etcd.members) {
    auto member = c().members.find(name);
    if (member == c().members.end() || member->second.mod <= *etcd.reset_at) {
      d.state = fmt::format("etcd was wiped or restored: {}, the last leader, must recreate the keys; waiting for a reply from {}",
                            etcd.last_known.term->value.leader, name);
      return;
    }
    if (member->second.value.term > newest_term) return;
  }
  if (!etcd.members.contains(etcd.last_known.term->value.leader)) return;
  Txn txn;
  for (Compare compare : {unchanged(KeyKind::leader, c().leader), unchanged(KeyKind::sync, c().sync),
                          unchanged(KeyKind::term, c().term), unchanged(KeyKind::initialize, c().initialize)}) {
    txn.compares.push_back(compare);
  }
  txn.puts.emplace_back(Key{KeyKind::initialize, {}}, etcd.last_known.initialize->value, 0);
  if (!c().config) txn.puts.emplace_back(Key{KeyKind::config, {}}, PutBootstrapConfig{}, 0);
  for (const auto& [timeline, record] : etcd.last_known.timelines) {
    if (timeline + kTimelinesWritten <= etcd.last_known.timelines.rbegin()->first) continue;
    txn.puts.emplace_back(Key{KeyKind::timeline, fmt::format("{}", timeline)}, record.value, 0);
  }
  txn.puts.emplace_back(Key{KeyKind::term, {}}, etcd.last_known.term->value, 0);
  if (etcd.last_known.sync) {
    txn.puts.emplace_back(Key{KeyKind::sync, {}}, model::SyncState{etcd.last_known.term->value.leader, 0, {}}, 0);
  }
  const model::TermRecord& last = etcd.last_known.term->value;
  emit(std::move(txn), fmt::format("{} was the last leader, of term {}", last.leader, last.term), TxnFor::upkeep);
}

}  // namespace pgdba::ha
