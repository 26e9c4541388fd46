// A cluster of which etcd knows nothing and whose agents remember nothing: etcd's data was lost, and every agent was
// restarted. All that is left is on the members' disks: the data, and beside it the record that each keeps of its
// cluster.
//
// Invariant (D2): who leads then has every acknowledged write. It leads by itself only when each member that any record
// names is there and has said how far its WAL goes, and it has the most, by term and LSN. The argument, from one leader
// to the next:
//   - every record names the leader that its member followed last;
//   - a leader lists nobody in `sync` whom its own durable record does not name, and takes the lock only with a sync
//   set that
//     its record names (recorded()): so it names whoever could be elected after it, or acknowledge;
//   - hence a set of members that holds everybody whom its own records name holds the last leader. What was
//   acknowledged is on
//     that one, or, where its disk has lost the end of its WAL (H4), on a standby that it names: the greatest position
//     has it.
// The voters of the last known sync set would not do: who was away when the set changed knows the old one, and would
// lead without what was written later.
//
// A position counts when it is final: read while PostgreSQL was stopped. Nothing streams in after that, for nobody
// leads, and the transaction that takes the lock compares that nobody has led meanwhile and that no word has changed.
//
// D3: where a member is missing, a person decides (pgdba cluster recover): the order is carried out by the member that
// it names, once no owner of the lock can be alive any more.
//
// A data directory without a record (no members in its word) was never part of a cluster of ours, or its record is
// lost.
#include <fmt/format.h>

#include <algorithm>

#include "ha/impl.h"

namespace pgdba::ha {

using model::DataWord;
using model::Key;
using model::KeyKind;
using model::PgProcess;

// Of a server that runs, and that pgdba has not made (G7): nothing here stops it.
constexpr const char* kNotAlone =
    "the local server has not been adopted yet, and another member has the data of a cluster with the same name: move "
    "that data away, or give this server a different scope";

// A pause that is remembered from the copy of the configuration went with the etcd that held it: nobody could end it.
bool Core::Impl::lost_with_etcd() const {
  return !c().config && no_cluster() && !c().term && !etcd.reset_at && (stopped() || disk.end) && present();
}

// ---- the record ---------------------------------------------------------------------------------------------------

void Core::Impl::keep_record() {
  // Without data the record may be that of another cluster, with terms of its own, and a new one of no use.
  if (!present()) return;
  if (disk.record && disk.record->system_id == pg().control->system_id)
    newest_term = std::max(newest_term, disk.record->term);
  if (no_cluster() || etcd.reset_at || of_another_cluster()) return;
  if ((disk.compared_with == c().revision && disk.record) || under_way<KeepRecord>() || now < retry.record_at) return;
  const auto id = std::strtoull(c().initialize->value.c_str(), nullptr, 10);
  model::ClusterRecord next;
  if (disk.record && disk.record->system_id == id) next = *disk.record;
  next.system_id = id;
  if (c().term && c().term->value.term >= next.term) {
    next.term = c().term->value.term;
    next.leader = c().term->value.leader;
  } else if (!c().term && c().leader) {
    next.leader = c().leader->value;
  }
  next.members.insert(self.name);
  if (!next.leader.empty()) next.members.insert(next.leader);
  for (const auto& [name, member] : c().members) next.members.insert(name);
  if (c().sync) next.members.insert(c().sync->value.standbys.begin(), c().sync->value.standbys.end());
  for (const auto& [number, timeline] : c().timelines) next.timelines[number] = timeline.value;
  disk.compared_with = c().revision;
  if (disk.record == next) return;
  retry.record_at = now + waits::kRetrySoon;
  emit(KeepRecord{std::move(next)}, "needed for recovery from etcd data loss");
}

bool Core::Impl::recorded(const std::set<std::string>& names) const {
  if (!rules.d2_all_members) return true;
  return names.empty() || (disk.record && std::ranges::includes(disk.record->members, names));
}

model::Term Core::Impl::recorded_term(uint32_t timeline) const {
  if (!disk.record) return 0;
  auto known = disk.record->timelines.find(timeline);
  auto mine = pg().timeline_nonces.find(timeline);
  if (known == disk.record->timelines.end() || mine == pg().timeline_nonces.end() ||
      known->second.nonce != mine->second)
    return 0;
  return known->second.term;
}

// ---- the word in etcd ---------------------------------------------------------------------------------------------

DataWord Core::Impl::data_word() const {
  DataWord word;
  if (disk.end && present()) word = *disk.end;
  word.system_id = pg().control ? pg().control->system_id : 0;
  word.may_lead = self.tags.may_lead();
  word.run_id = self.run_id;
  if (disk.record && disk.record->system_id == word.system_id) {
    word.term = disk.record->term;
    word.leader = disk.record->leader;
    word.members = disk.record->members;
  }
  return word;
}

// Before anything else, and before there is a lease: nobody runs initdb from then on (D1). A reading that finds the
// directory empty may be wrong, or a disk may not be mounted yet: the word goes when it has been so for a while.
void Core::Impl::publish_data_key() {
  if (c().leader) disk.end.reset();
  auto mine = c().data.find(self.name);
  const bool said = mine != c().data.end();
  const bool have = pg().data == model::DataDir::present && !pg().pristine && pg().bootstrap_failed.empty();
  if (have || !said) disk.gone_since = {};
  if (!dcs_ready() || (!said && (!have || !no_cluster()))) return;
  const Key key{KeyKind::data, self.name};
  if (!no_cluster()) return void(emit(Txn{{}, {}, {key}}, "the cluster exists in etcd", TxnFor::upkeep));
  if (!have) {
    if (disk.gone_since == BootTime{}) disk.gone_since = now;
    if (now >= disk.gone_since + waits::kDataReturns)
      return void(emit(Txn{{}, {}, {key}}, "the data directory is empty", TxnFor::upkeep));
    wake(disk.gone_since + waits::kDataReturns);
  }
  DataWord word = data_word();
  if (!have) word.position.reset();
  if (said && mine->second.value == word) return;
  Txn txn{{unchanged(KeyKind::initialize, c().initialize)}, {Write{key, std::move(word), 0}}, {}};
  emit(std::move(txn), "this member has data", TxnFor::upkeep);
}

bool Core::Impl::final_end() {
  if (disk.end) return true;
  if (!local_ready()) return false;
  if (!stopped()) {
    if (pg().process == PgProcess::running)
      emit(StopPg{StopPg::Mode::fast, b.fast_stop}, "determining the end of local WAL");
    return false;
  }
  if (!pg().all_dead && rules.g1_all_dead) return false;
  if (!pg().wal_end) {
    measure("determining the end of local WAL");
    return false;
  }
  disk.end = DataWord{};
  const uint32_t timeline = pg().wal_end->timeline;
  disk.end->position = model::Position{recorded_term(timeline), timeline, pg().wal_end->lsn};
  if (auto nonce = pg().timeline_nonces.find(timeline); nonce != pg().timeline_nonces.end())
    disk.end->nonce = nonce->second;
  return true;
}

// ---- who leads ----------------------------------------------------------------------------------------------------

namespace {

// A member that streamed its last timeline may not have noted the term in which that began; another one has.
model::Position dated(const DataWord& word, const std::map<std::string, model::Keyed<DataWord>>& all) {
  model::Position position = *word.position;
  for (const auto& [name, other] : all) {
    const DataWord& o = other.value;
    if (position.term == 0 && o.position && o.position->timeline == position.timeline && o.nonce == word.nonce)
      position.term = o.position->term;
  }
  return position;
}

}  // namespace

Core::Impl::Successor Core::Impl::who_has_most() const {
  std::set<std::string> needed{self.name};
  for (const auto& [name, word] : c().data) {
    needed.insert(name);
    if (rules.d2_all_members) needed.insert(word.value.members.begin(), word.value.members.end());
  }
  std::vector<std::string> missing;
  std::string best, foreign;
  std::optional<model::Position> most;
  auto rank = [&](const std::string& name) {
    auto member = c().members.find(name);
    const model::Tags tags = member == c().members.end() ? model::Tags{} : member->second.value.tags;
    return std::pair(tags.may_lead(), tags.failover_priority);
  };
  auto words = c().data;
  words[self.name].value = data_word();  // etcd may not have the newest yet
  for (const std::string& name : needed) {
    auto word = words.find(name);
    if (name != self.name && !c().members.contains(name)) {
      missing.push_back(name + " (not running)");
    } else if (word == words.end()) {
      missing.push_back(name + " (without data)");
    } else if (word->second.value.system_id != pg().control->system_id) {
      foreign = name;
    } else if (word->second.value.members.empty()) {
      missing.push_back(name + " (without a record of its cluster)");
    } else if (!word->second.value.position) {
      missing.push_back(name + " (reading its position)");
    } else if (const model::Position theirs = dated(word->second.value, words); theirs.term == 0) {
      missing.push_back(fmt::format("{} (its timeline {} is not recorded)", name, theirs.timeline));
    } else if (!most || theirs > *most || (theirs == *most && rank(name) > rank(best))) {
      most = theirs;
      best = name;
    }
  }
  constexpr std::string_view lost = "etcd has no record of this cluster";
  if (!foreign.empty()) {
    return {"", fmt::format("{}, and {} has data from a different database system; to compare them and choose, run: "
                            "pgdba cluster recover",
                            lost, foreign)};
  }
  if (!missing.empty()) {
    return {"", fmt::format("{}: all members must report their positions to determine the newest data; missing: {}. To "
                            "continue without them, run: pgdba cluster recover",
                            lost, fmt::join(missing, ", "))};
  }
  if (!rank(best).first) {
    return {"", fmt::format("{}, and {}, which has the newest data, cannot be promoted (nofailover): remove the tag, "
                            "or run: pgdba cluster recover",
                            lost, best)};
  }
  return {best, fmt::format("{}: {} has the newest data and becomes the leader", lost, best)};
}

// True: it has the step.
bool Core::Impl::recover() {
  observe(100ms);
  if (not_ours()) {
    d.state = kNotAlone;
    return true;
  }
  if (!present()) {
    d.state = fmt::format(
        "etcd has no record of this cluster, and pg_control cannot be read ({}); if no other member can become the "
        "leader, run: pgdba cluster recover",
        pg().unusable_why);
    return true;
  }
  d.state = "etcd has no record of this cluster: determining the end of local WAL";
  if (!final_end()) return true;
  const Successor successor = who_has_most();
  auto mine = c().data.find(self.name);
  if (successor.name == self.name && mine != c().data.end() && mine->second.value == data_word()) {
    d.state = successor.why;
    take_over_data("all members have reported their positions, and none is ahead");
    return true;
  }
  if (stopped()) start_standby("no leader: serving reads only");
  d.state = successor.why;
  return false;
}

// With the keys of the cluster as our record has them, and "leader only": who else has what was acknowledged is not
// known.
void Core::Impl::take_over_data(const std::string& why) {
  if (!dcs_ready()) return;
  Txn txn;
  txn.compares.push_back(Compare{Key{KeyKind::leader, {}}, Compare::What::create, 0});
  txn.compares.push_back(unchanged(KeyKind::initialize, c().initialize));
  txn.compares.push_back(unchanged(KeyKind::sync, c().sync));
  uint32_t newest = next_timeline() - 1;
  for (const auto& [name, word] : c().data) {
    txn.compares.push_back(Compare{Key{KeyKind::data, name}, Compare::What::mod, word.mod});
    txn.deletes.push_back(Key{KeyKind::data, name});
    if (word.value.position) newest = std::max(newest, word.value.position->timeline);
    newest_term = std::max(newest_term, word.value.term);
  }
  txn.puts.emplace_back(Key{KeyKind::initialize, {}}, fmt::format("{}", pg().control->system_id), 0);
  if (!c().config) txn.puts.emplace_back(Key{KeyKind::config, {}}, PutBootstrapConfig{}, 0);
  if (disk.record && disk.record->system_id == pg().control->system_id) {
    for (const auto& [number, timeline] : disk.record->timelines) {
      newest = std::max(newest, number);
      if (c().timelines.contains(number) || number + kTimelinesWritten <= disk.record->timelines.rbegin()->first)
        continue;
      txn.puts.emplace_back(Key{KeyKind::timeline, fmt::format("{}", number)}, timeline, 0);
    }
  }
  std::optional<model::SyncState> leader_only;
  if (sync_wanted()) leader_only = model::SyncState{self.name, 0, {}};
  take_lock(std::move(txn), "recovery", newest + 1, leader_only, why);
}

// ---- a person's order (D3) ----------------------------------------------------------------------------------------

void Core::Impl::order_recovery(const Request& request) {
  std::string refusal;
  if (owner()) {
    orders.recovery.request.reset();
    emit(Answer{request.id, true, fmt::format("{} is now the leader", self.name)}, "the leader lock was acquired");
    return;
  }
  // The watch may show our own lock before its transaction is answered.
  const bool taking_it = orders.recovery.request == request.id && c().leader && c().leader->value == self.name;
  if (c().leader && !taking_it)
    refusal = fmt::format("{} is the leader: there is nothing to recover", c().leader->value);
  if (!c().leader && now < grantor.granted_until())
    refusal = "the primary is still running: this member receives its heartbeats";
  if (!c().leader && consent.request && bound_by_consent())
    refusal = fmt::format("{} may still be the primary in failsafe mode: stop it, wait for ttl, and try again",
                          consent.request->leader);
  if (!c().leader && last_primary.responded_as_primary(now, b.ttl))
    refusal = fmt::format("PostgreSQL on {} still runs as a primary: start its agent, or stop it and wait for ttl",
                          last_primary.name());
  if (!present()) refusal = "this member has no data";
  if (not_ours()) refusal = kNotAlone;
  if (present() && !no_cluster() && of_another_cluster()) {
    refusal = fmt::format("the local data has system identifier {}, but the cluster has {}", pg().control->system_id,
                          c().initialize->value);
  }
  if (orders.recovery.request != request.id) orders.recovery.since = now;
  const BootTime until = orders.recovery.since + std::max<Duration>(3 * b.ttl, waits::kOrderedRecovery);
  if (refusal.empty() && now >= until) refusal = "could not acquire the leader lock in time: " + orders.recovery.state;
  if (refusal.empty()) {
    orders.recovery.request = request.id;
    return;
  }
  orders.recovery.request.reset();
  emit(Answer{request.id, false, refusal}, "recovery requested");
}

// Whoever led last must have stopped: its lease has ended since it was last seen (L3), as in an election by lease.
void Core::Impl::lead_by_order() {
  observe(50ms);
  const BootTime free_at = etcd.leader_seen_at != BootTime{} ? last_lease_ended() : orders.recovery.since + b.ttl;
  if (now < free_at) {
    d.state += ": waiting for the previous lease to expire";
    wake(free_at);
  } else if (lane_idle(Lane::local) && (!stopped() || pg().all_dead)) {
    take_over_data("requested by the operator");
  }
  orders.recovery.state = d.state;
}

}  // namespace pgdba::ha
