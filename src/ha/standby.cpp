// A member that does not own the lock: it waits for a leader, clones it and follows it (section 8).
//
// Invariant: PostgreSQL streams only onto WAL that is an ancestor of the leader's (R1, R3).
#include <algorithm>
#include <fmt/format.h>

#include "ha/impl.h"

namespace pgdba::ha {

using model::PgConfig;
using model::PgProcess;

void Core::Impl::no_leader() {
  rejoining.leave_sync = false;
  observe(100ms);
  bool initialized = c().initialize && !c().initialize->value.empty();
  bool ours = c().initialize && new_cluster.lease != 0 && c().initialize->lease == new_cluster.lease;
  if (!initialized && bring_in()) return;
  if (!initialized && (pg().data != model::DataDir::present || ours || pg().pristine)) return bootstrap();
  if (!initialized) return void(recover());
  if (recovery_is_asked()) return;
  if (!present()) return clone_without_leader();
  if (of_another_cluster()) {
    if (!pg().pristine) return refuse_foreign_data();
    d.state = "another member created the cluster first: waiting for a leader to clone from";
    return;
  }
  if (waits_for_failsafe_leader() || postpones_election()) return;
  if (mixed.termless) return compete_with_patroni();
  if (!sync_wanted() || !sync_active()) {
    if (c().term && c().term->value.leader == self.name && stopped()) return try_return();
    if (restored_older_timeline()) return;
    return race_for_lock();
  }
  if (c().sync->value.leader == self.name) return try_return();
  if (!rules.l3_frozen_voters_always && i_am_voter()) return race_for_lock();
  // The leader has listed us and is gone before we have read of it, or had the time to take the mark away. A copy is made only
  // once its member is out of the list (W9), so a list that has it again is about the copy.
  if (pg().novote && c().sync->value.standbys.contains(self.name) && (pg().fresh_copy || caught_up()) && local_ready()) {
    emit(ClearNovote{}, "confirmed by the last leader");
  }
  std::string why;
  const bool may_return = i_am_voter() && awaits_take_back();
  if (election_wanted(why) && !bound_by_lease() && !may_return) return begin_freeze(why);
  d.state = c().sync->value.standbys.empty() ? fmt::format("no leader: only {} can become the leader", c().sync->value.leader)
                                             : "no leader: waiting for the voters";
  if (may_return) d.state = fmt::format("the leader key disappeared before its lease expired: waiting for {} to reacquire it", c().sync->value.leader);
  if (grantor.timeout() > Duration{} && now < grantor.granted_until()) {
    d.state = fmt::format("the leader key is missing, but {} still holds the replica lease", c().sync->value.leader);
  }
  for (const auto& [name, member] : c().members) {
    if (member.value.etcd_reset) d.state = fmt::format("no leader: {} detected that etcd was wiped or restored; start the last leader, or run: pgdba cluster recover", name);
  }
  if (stopped()) start_standby("no leader yet");
}

bool Core::Impl::of_another_cluster() const {
  // Two bootstraps from one backup have the same system ID and timeline number, but different WAL (R1).
  if (present() && pg().pristine && pg().timeline_nonces.empty() && !no_cluster()) {
    const bool won = c().leader ? leader_name() == self.name : c().term && c().term->value.leader == self.name;
    if (!won) return true;
  }
  return present() && c().initialize && !c().initialize->value.empty() && c().initialize->value != fmt::format("{}", pg().control->system_id);
}

void Core::Impl::refuse_foreign_data() {
  emit(Exit{1}, fmt::format("system ID mismatch, node {} belongs to a different cluster: {} != {}", self.name, c().initialize->value, pg().control->system_id));
  exiting = true;
}

// Serves reads and answers positions while nobody leads. Nothing streams in.
void Core::Impl::start_standby(const std::string& why) {
  d.state = why;
  if (!present() || !stopped() || !local_ready()) return;
  if (!pg().all_dead && rules.g1_all_dead) return;
  if (!configured(standby_config(PgConfig::Upstream::none), why)) return;
  if (may_start()) emit(StartPg{false}, why);
}

void Core::Impl::follow() {
  rejoining.leave_sync = false;
  const std::string leader = leader_name();
  if (under_way<Rewind>() || under_way<Clone>()) {
    d.state = fmt::format("{} from {}", under_way<Rewind>() ? "rewinding" : "cloning", copy_source());
  } else if (pg().process != PgProcess::running || under_way<StopPg>()) {
    d.state = fmt::format("preparing to follow {}", leader);
  }
  warn_of_wal();
  if (of_another_cluster()) return leave_other_cluster();
  if (without_data()) return;
  if (sync_active() && sync_wanted() && !mixed.termless) {
    std::string why;
    if (election_wanted(why) && !bound_by_lease() && local_ready() && dcs_ready()) return begin_freeze(why);
    watch_leader();
  }
  if (orders.reinitialize && reinitialize()) return;
  if (const auto& change = c().switchover; change && change->value.to == self.name && !mixed.termless) {
    using State = model::Switchover::State;
    if (change->value.state == State::stopped && change->value.from == leader && c().term && change->value.term == current_term()) {
      return try_switchover_end();
    }
    if (change->value.state == State::draining) observe(20ms);
  }
  if (orders.restart.request && !stopped()) {
    if (local_ready() && !orders.restart.stopped) emit(StopPg{StopPg::Mode::fast, waits::kOrderedStop}, "restart requested");
    return;
  }
  if (restart_outgrown()) return;
  if (!c().members.contains(leader)) {
    d.state = fmt::format("waiting for the member key of {}", leader);
    if (stopped()) start_standby("the leader's address is not known yet");
    return;
  }
  select_relay();
  warn_of_archive();
  await_remote_copy();
  stop_stranded_copy();
  if (!local_ready() || pg().process == PgProcess::starting || pg().process == PgProcess::stopping) {
    observe(50ms);
    return;
  }
  if (stopped() && !pg().all_dead && rules.g1_all_dead) return;
  const PgConfig want = follower_config();
  if (follows_archive() && !rules.g9_archive_checked) return follow_archive();
  if (follows_archive() || on_replaced_timeline() || !keep_streaming(want)) join_leader(want);
}

// Our initdb lost the race: its lease ended, and another member has made the cluster since. Other data is never given up for that.
void Core::Impl::leave_other_cluster() {
  if (!pg().pristine) return refuse_foreign_data();
  const std::string why = "another member created the cluster first, and nothing was ever written here";
  d.state = why;
  if (stopped() && pg().all_dead) return clone(why);
  if (local_ready() && pg().process == PgProcess::running) emit(StopPg{StopPg::Mode::fast, b.fast_stop}, why);
}

// True: there is nothing here that could follow, and it has the step.
bool Core::Impl::without_data() {
  if (present()) return false;
  // It may be a reading that failed: only an empty directory, or one that a mark calls half-made, is replaced unasked.
  if (unreadable()) {
    if (orders.reinitialize) return false;
    d.state = fmt::format("pg_control cannot be read ({}): this data directory is left unchanged; run pgdba cluster reinit {} to reinitialize it",
                          pg().unusable_why, self.name);
    observe(100ms);
  } else if (under_way<Rewind>() || under_way<Clone>()) {  // the mark of a half-made directory is that of this very job
    d.state = fmt::format("{} from {}", under_way<Rewind>() ? "rewinding" : "cloning", copy_source());
    observe(100ms);
  } else if (pg().data == model::DataDir::unusable && pg().measured_at < given.local_done_at) {  // or of one that has ended since
    observe(20ms);
  } else if (pg().data == model::DataDir::unusable) {
    rejoin(pg().unusable_why, true);
  } else {
    clone("the data directory is empty");
  }
  return true;
}

void Core::Impl::refuse_to_reinitialize_leader() {
  orders.reinitialized = std::exchange(orders.reinitialize, std::nullopt);
  if (!orders.reinitialized) return;
  emit(Answer{*orders.reinitialized, false, "I am the leader, can not reinitialize"}, "the leader holds the data");
}

// A person has ordered it. Until the others can spare this data it goes on following: they may be waiting for its confirmation.
// True: it has the step.
bool Core::Impl::reinitialize() {
  std::string waiting;
  if (may_replace(true, waiting)) {
    rejoin("reinitialize requested", true);
    return true;
  }
  const auto leader = c().members.find(leader_name());
  rejoining.leave_sync = !sync_wanted() || (leader != c().members.end() && leader_is_ready(leader->second.value));
  d.state = "reinitialize requested: " + waiting;
  return unreadable() || (stopped() && !dcs_ready());  // stopped for it, and an answer of etcd is under way: no start in between
}

PgConfig Core::Impl::follower_config() const {
  const std::string leader = leader_name();
  const model::Member& member = c().members.at(leader).value;
  PgConfig want = standby_config(PgConfig::Upstream::member);
  want.upstream_member = sources.relay.empty() ? leader : sources.relay;
  want.upstream_conn_url = c().members.at(want.upstream_member).value.conn_url;
  // What a former primary shows is on the new leader when it streams from there; that no later election loses it needs n others
  // as well, which the leader says by its own gate (G4).
  const bool kept = (!sync_wanted() && !of_remote_primary()) || member.ready_term >= current_term() || !member.runs_pgdba();
  const bool streams_here = running() && pg().answers->streaming_from == want.upstream_member;
  if (streams_here && kept && pg().answers->streaming_timeline >= leader_timeline()) admit_clients(want);
  want.awaits_timeline = !kept && (pg().on_disk.awaits_timeline || (running() && pg().answers->timeline < leader_timeline()));
  return want;
}

// On the right leader and streaming: nothing but the small duties. False: it is somewhere else, or stopped.
bool Core::Impl::keep_streaming(const PgConfig& want) {
  const PgConfig& is = pg().on_disk;
  const bool same_upstream = is.upstream == PgConfig::Upstream::member && is.upstream_member == want.upstream_member &&
                             is.upstream_conn_url == want.upstream_conn_url;
  if (!running() || !same_upstream || pg().answers->streaming_from != want.upstream_member) return false;
  // A leader that returned under its name began a timeline, perhaps: our walreceiver follows by itself, so the nonce of the
  // timeline is recorded behind it. etcd has one record for a number, so it is the right one.
  const uint32_t timeline = leader_timeline();
  const auto record = c().timelines.find(timeline);
  const auto known = pg().timeline_nonces.find(timeline);
  if (record != c().timelines.end() && known == pg().timeline_nonces.end()) {
    if (pg().answers->streaming_timeline != timeline) return false;
    emit(RecordTimeline{timeline, record->second.value.nonce}, fmt::format("{} returned in term {}", want.upstream_member, current_term()));
    return true;
  }
  if (record != c().timelines.end() && known->second != record->second.value.nonce) return false;
  rejoining.copied_in = -1;
  rejoining.missing_wal = {};
  rejoining.unused_timelines.since.reset();
  sources.cloned_replica.clear();
  if (!configured(want, "streaming on the leader's timeline")) return true;
  if (!switchover_open() && !want.awaits_timeline) keep_slots(false);
  if (!pg().novote) return true;
  const bool listed = in_sync_set();
  const bool may_stay_unlisted = !sources.relay.empty() || config().synchronous_mode == model::SyncMode::priority;
  if (!sync_wanted() || (self.tags.nosync && !listed)) {
    emit(ClearNovote{}, "this member is not a voter");
  } else if (caught_up() && (listed || may_stay_unlisted)) {
    emit(ClearNovote{}, "confirmed by the leader");
  }
  return true;
}

// A former primary lets nobody in yet (G4), and libpq asks no further host when it is rejected; a port that refuses it
// passes over. So it starts when the new leader is open, unless it is needed for that. True: it waits.
bool Core::Impl::waits_until_leader_is_open(const std::string& leader, const model::Member& member) {
  const long helpers = std::ranges::count_if(c().members, [&](const auto& m) {
    return m.first != self.name && m.first != leader && m.second.value.state == model::PgState::running;
  });
  const BootTime until = leader_seen_first(current_term()) + waits::kLeaderOpens;
  const bool opens = sync_wanted() && member.runs_pgdba() && member.ready_term < current_term() && helpers >= sync_node_count();
  if (!stopped() || !standby_config(PgConfig::Upstream::member).gate_closed || !opens || now >= until) return false;
  d.state = fmt::format("waiting for {} to accept connections, so that clients trying this member first move on to it", leader);
  wake(until);
  return true;
}

// Somewhere else, or stopped: does our WAL fit the leader's? If not, it is rewound or cloned.
void Core::Impl::join_leader(const PgConfig& want) {
  const std::string leader = leader_name();
  const model::Member& member = c().members.at(leader).value;
  const model::Term term = current_term();
  if (!follows_archive() || !running()) observe(50ms);
  if (running() && !sources.cloned_replica.empty()) rejoining.copied_in = -1;  // that replica may have diverged
  if (!rejoining.missing_wal.gone.empty() && rejoining.missing_wal.term == term && !follows_archive()) return begin_anew_without_wal();
  if (self.has_replica_methods && running() && pg().answers->starved) rejoining.copied_in = -1;  // a backup may have diverged
  if (waits_until_leader_is_open(leader, member)) return;
  if (stopped() && !pg().wal_end && !copied_from_leader()) return measure("checking whether local WAL has diverged from the leader");
  std::string why;
  switch (find_divergence(why)) {
    case Divergence::unknown: {
      d.state = why;
      ask_history(leader, member, term);
      // A leader that is no primary after a while may be waiting for the word of its voters (H4), and a stopped server has
      // no position to tell.
      const BootTime patience = leader_seen_first(term) + waits::kLeaderPromotes;
      if (!stopped() || (member.role == model::Role::primary && (member.term >= term || mixed.termless))) return;
      if (now < patience) return wake(patience);
      return start_standby(why);
    }
    case Divergence::rewind:
      return void(rewind_or_clone(why, true));
    case Divergence::clone:
      return void(rewind_or_clone(why, false));
    case Divergence::none:
      break;
  }
  if (const auto* history = leader_history(); history != nullptr && discard_abandoned_timelines(*history)) return;
  if (mark_leader_timelines()) return;
  if (follows_archive()) return follow_archive();
  if (!configured(want, fmt::format("following {} of term {}", want.upstream_member, term))) return;
  if (running() && sources.relay.empty() && lacks_wal(leader, member, term)) return;
  if (stopped() && may_start()) emit(StartPg{false}, fmt::format("following {}", want.upstream_member));
}

void Core::Impl::clone(const std::string& why) {
  auto member = c().members.find(leader_name());
  bool leads = member != c().members.end() &&
               (member->second.value.role == model::Role::primary || member->second.value.role == model::Role::standby_leader) &&
               member->second.value.state == model::PgState::running;
  d.state = fmt::format("waiting until {} can be cloned", leader_name());
  observe(100ms);
  if (!leads || !c().config || !c().initialize || c().initialize->value.empty()) return;
  bool listed = sync_active() && c().sync->value.standbys.contains(self.name);
  if (listed && rules.w9_no_clone_of_voter && !mixed.termless) {
    d.state = "waiting until the leader has dropped this member from the sync set";
    return;
  }
  if (!local_ready() || !dcs_ready()) return;
  if (now < retry.clone_at) return wake(retry.clone_at);
  rejoining.copying_in = current_term();
  clone_member(why);
}

}  // namespace pgdba::ha
