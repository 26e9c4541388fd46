#include "ha/step/step.h"

#include "ha/step/keys.h"

namespace pgdba::ha {

Step::Step(const Self& member, const Rules& enabled, const View& input, Background& background, ActionQueue& queue,
           Decision& decision)
    : self(member),
      rules(enabled),
      view(input),
      budgets(background.budgets),
      actions(queue),
      now(input.now),
      keys_(input.cluster),
      background_(background),
      actions_(queue),
      decision_(decision) {}

Step Step::with_keys(const model::ClusterView& other) const {
  Step step = *this;
  step.keys_ = &other;
  return step;
}

bool Step::wal_may_be_incomplete() const {
  return rules.h4_not_behind_voters && ((pg().novote && !pg().fresh_copy) || pg().exit_after_panic);
}

bool Step::serves_unobserved() const {
  return pg().process == model::PgProcess::running && pg().access_refused && pg().guardian_alive &&
         !pg().on_disk.gate_closed && pg().on_disk.term == newest_term() && pg().control &&
         pg().control->state == model::ControlState::in_production;
}

bool Step::of_another_cluster() const {
  if (!present() || no_cluster()) return false;
  // Two bootstraps from one backup have the same system ID and timeline number, but different WAL (R1).
  const bool won = keys().leader ? leader_name() == self.name : term_is_ours();
  if (pg().pristine && pg().timeline_nonces.empty() && !won) return true;
  return keys().initialize->value != std::to_string(pg().control->system_id);
}

bool Step::lock_was_released() const {
  return keys().released && keys().term && keys().released->mod > keys().term->mod;
}

// Synchronous mode lasts until the standby term deletes `sync` (C1).
bool Step::sync_wanted() const {
  if (config().synchronous_mode == model::SyncMode::off) return false;
  return !of_remote_primary() || (sync_active() && !led_by_standby());
}

// PostgreSQL counts connections, not names. A slot excludes a member's second connection. Without slots, a member that
// reconnects counts twice until its older WAL sender is terminated, so only one acknowledgement is certain.
int Step::sync_node_count() const {
  return config().postgresql.use_slots ? std::max(1, config().synchronous_node_count) : 1;
}

bool Step::of_remote_primary() const {
  const bool promotion_waits = config().pause && rules.c10_role_kept_in_pause && in_standby_term();
  return (config().standby_cluster || site_superseded() || promotion_waits) && rules.l6_standby_cluster;
}

bool Step::in_standby_term() const {
  return !termless() && term_began_by(kStandbyTerm) && (!keys().leader || leader_name() == keys().term->value.leader);
}

bool Step::led_by_standby() const {
  return runs_patroni(leader_name()) ? of_remote_primary() : in_standby_term();
}

const model::Member* Step::member(const std::string& name) const {
  const auto found = keys().members.find(name);
  return found == keys().members.end() ? nullptr : &found->second.value;
}

const Peer* Step::peer(const std::string& name) const {
  const auto found = view.peers.find(name);
  return found == view.peers.end() ? nullptr : &found->second;
}

bool Step::runs_patroni(const std::string& name) const {
  const model::Member* found = member(name);
  return found != nullptr && !found->runs_pgdba();
}

bool Step::may_take_over(const std::string& name, const model::Member& candidate) const {
  if (name == self.name || !candidate.tags.may_lead() || candidate.leaving_sync) return false;
  return !sync_active() || !sync_wanted() || sync().standbys.contains(name);
}

void Step::probe(const std::string& name, Duration interval) {
  const MemberKeys& members = termless() ? *background_.members_of_patroni : keys().members;
  const auto known = members.find(name);
  const bool in_failsafe_key = config().failsafe_mode && keys().failsafe && keys().failsafe->value.contains(name);
  if ((known == members.end() && !in_failsafe_key) || name == self.name || actions.probes(name)) return;
  if (const Peer* last = peer(name); last != nullptr && waits_until(last->asked_at + interval)) return;
  emit(known == members.end() ? ProbePeer{name, {}, keys().failsafe->value.at(name)}
                              : ProbePeer{name, known->second.value.conn_url, known->second.value.api_url},
       "position and ports");
}

void Step::probe_all(Duration interval) {
  for (const auto& [name, key] : keys().members) probe(name, interval);
}

bool Step::local_ready() const {
  return actions.idle(Lane::local) && pg_is_current() && now >= actions.local_retry_at();
}

bool Step::dcs_ready() const {
  return actions.idle(Lane::dcs) && keys_are_current() && keys().as_of >= actions.read_after();
}

template <class A>
ActionId Step::emit(A action, std::string reason, TxnFor purpose) {
  Body body = std::move(action);
  const ActionId id = actions_.reserve_id();
  if (const Lane lane = lane_of(body); lane != Lane::memory) actions_.add(id, {lane, body, purpose, now});
  decision_.actions.push_back({id, std::move(body), std::move(reason)});
  return id;
}

template ActionId Step::emit(Answer, std::string, TxnFor);
template ActionId Step::emit(ApplyConfig, std::string, TxnFor);
template ActionId Step::emit(AttendPg, std::string, TxnFor);
template ActionId Step::emit(CancelJob, std::string, TxnFor);
template ActionId Step::emit(Checkpoint, std::string, TxnFor);
template ActionId Step::emit(ClearFreezeRecord, std::string, TxnFor);
template ActionId Step::emit(ClearNovote, std::string, TxnFor);
template ActionId Step::emit(Clone, std::string, TxnFor);
template ActionId Step::emit(CopySlots, std::string, TxnFor);
template ActionId Step::emit(CreateUsers, std::string, TxnFor);
template ActionId Step::emit(EndWalsender, std::string, TxnFor);
template ActionId Step::emit(EnsurePoolerAuth, std::string, TxnFor);
template ActionId Step::emit(Exit, std::string, TxnFor);
template ActionId Step::emit(FetchHistory, std::string, TxnFor);
template ActionId Step::emit(FindStarts, std::string, TxnFor);
template ActionId Step::emit(FinishRecovery, std::string, TxnFor);
template ActionId Step::emit(InitDb, std::string, TxnFor);
template ActionId Step::emit(KeepRecord, std::string, TxnFor);
template ActionId Step::emit(MarkNovote, std::string, TxnFor);
template ActionId Step::emit(MeasureWal, std::string, TxnFor);
template ActionId Step::emit(PingLeader, std::string, TxnFor);
template ActionId Step::emit(ProbeLink, std::string, TxnFor);
template ActionId Step::emit(ProbePeer, std::string, TxnFor);
template ActionId Step::emit(ProbeSync, std::string, TxnFor);
template ActionId Step::emit(Promote, std::string, TxnFor);
template ActionId Step::emit(ReadCluster, std::string, TxnFor);
template ActionId Step::emit(RecordTimeline, std::string, TxnFor);
template ActionId Step::emit(RequestConsent, std::string, TxnFor);
template ActionId Step::emit(Rewind, std::string, TxnFor);
template ActionId Step::emit(SendHeartbeat, std::string, TxnFor);
template ActionId Step::emit(SetDeadline, std::string, TxnFor);
template ActionId Step::emit(SkipTimelines, std::string, TxnFor);
template ActionId Step::emit(DiscardTimelines, std::string, TxnFor);
template ActionId Step::emit(StartPg, std::string, TxnFor);
template ActionId Step::emit(StopPg, std::string, TxnFor);
template ActionId Step::emit(SyncSlots, std::string, TxnFor);
template ActionId Step::emit(SynchronizeSubscriptions, std::string, TxnFor);
template ActionId Step::emit(TendLogicalSlots, std::string, TxnFor);
template ActionId Step::emit(Txn, std::string, TxnFor);
template ActionId Step::emit(WriteFreezeRecord, std::string, TxnFor);
template ActionId Step::emit(WriteWal, std::string, TxnFor);
template ActionId Step::emit(EndRecoveryConflict, std::string, TxnFor);
template ActionId Step::emit(CheckArchiveEnd, std::string, TxnFor);
template ActionId Step::emit(Body, std::string, TxnFor);

void Step::emit_first(SetDeadline action, std::string reason) {
  decision_.actions.insert(decision_.actions.begin(), Action{actions_.reserve_id(), action, std::move(reason)});
}

void Step::read_keys_if_uncertain() {
  if (!actions.idle(Lane::dcs) || keys().as_of >= actions.read_after()) return;
  emit(ReadCluster{}, "an etcd write failed or received no response");
}

void Step::exit(int code, std::string reason) {
  emit(Exit{code}, std::move(reason));
  actions_.note_exit();
}

bool Step::waits_until(BootTime at) {
  if (now < at) wake(at);
  return now < at;
}

void Step::say(Situation situation) {
  say(fmt::format(fmt::runtime(sentence_of(situation)), self.name, leader_name()));
}

}  // namespace pgdba::ha
