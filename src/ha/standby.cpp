// A member that does not own the lock: wait, follow, clone, rewind (section 8).
//
// Invariant: PostgreSQL streams only onto WAL that is an ancestor of the leader's (R1, R3), and a data directory is
// rewound or wiped only when this member is out of the sync set (W9) and n others hold the leader's promotion LSN (R2).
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
  if (!present()) {
    d.state = "waiting for a leader to clone from";
    return;
  }
  if (of_another_cluster()) {
    if (!pg().pristine) return refuse_foreign_data();
    d.state = "another member created the cluster first: waiting for a leader to clone from";
    return;
  }
  if (!sync_wanted() || !sync_active()) {
    if (c().term && c().term->value.leader == self.name && stopped()) return try_return();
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
  if (election_wanted(why) && !bound_by_lease()) return begin_freeze(why);
  d.state = c().sync->value.standbys.empty() ? fmt::format("no leader: only {} can become the leader", c().sync->value.leader)
                                             : "no leader: waiting for the voters";
  if (grantor.timeout() > Duration{} && now < grantor.granted_until()) {
    d.state = fmt::format("the leader key is missing, but {} still holds the replica lease", c().sync->value.leader);
  }
  for (const auto& [name, member] : c().members) {
    if (member.value.etcd_reset) d.state = fmt::format("no leader: {} detected that etcd was wiped or restored; start the last leader, or run: pgdba cluster recover", name);
  }
  if (stopped()) start_standby("no leader yet");
}

bool Core::Impl::of_another_cluster() const {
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
    d.state = fmt::format("{} from {}", under_way<Rewind>() ? "rewinding" : "cloning", leader);
  } else if (pg().process != PgProcess::running || under_way<StopPg>()) {
    d.state = fmt::format("preparing to follow {}", leader);
  }
  warn_of_wal();
  if (of_another_cluster()) return leave_other_cluster();
  if (without_data()) return;
  if (sync_active() && sync_wanted()) {
    std::string why;
    if (election_wanted(why) && !bound_by_lease() && local_ready() && dcs_ready()) return begin_freeze(why);
    watch_leader();
  }
  if (orders.reinitialize && reinitialize()) return;
  if (const auto& change = c().switchover; change && change->value.to == self.name) {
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
  if (!local_ready() || pg().process == PgProcess::starting || pg().process == PgProcess::stopping) {
    observe(50ms);
    return;
  }
  if (stopped() && !pg().all_dead && rules.g1_all_dead) return;
  const PgConfig want = follower_config();
  if (!keep_streaming(want)) join_leader(want);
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
    d.state = fmt::format("{} from {}", under_way<Rewind>() ? "rewinding" : "cloning", leader_name());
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

// A person has ordered it. Until the others can spare this data it goes on following: they may be waiting for its confirmation.
// True: it has the step.
bool Core::Impl::reinitialize() {
  std::string waiting;
  if (may_replace(true, waiting)) {
    rejoin("reinitialize requested", true);
    return true;
  }
  const auto leader = c().members.find(leader_name());
  rejoining.leave_sync = !sync_wanted() || (leader != c().members.end() && leader->second.value.ready_term >= current_term());
  d.state = "reinitialize requested: " + waiting;
  return unreadable() || (stopped() && !dcs_ready());  // stopped for it, and an answer of etcd is under way: no start in between
}

PgConfig Core::Impl::follower_config() const {
  const std::string leader = leader_name();
  const model::Member& member = c().members.at(leader).value;
  PgConfig want = standby_config(PgConfig::Upstream::member);
  want.upstream_member = leader;
  want.upstream_conn_url = member.conn_url;
  // What a former primary shows is on the new leader when it streams from there; that no later election loses it needs n others
  // as well, which the leader says by its own gate (G4).
  const bool kept = !sync_wanted() || member.ready_term >= current_term() || !member.runs_pgdba();
  const bool streams_here = running() && pg().answers->streaming_from == leader;
  if (streams_here && kept && pg().answers->streaming_timeline >= leader_timeline()) want.gate_closed = false;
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
  if (!configured(want, "streaming on the leader's timeline")) return true;
  if (!switchover_open() && !want.awaits_timeline) keep_slots(false);
  if (!pg().novote) return true;
  const bool listed = sync_active() && c().sync->value.standbys.contains(self.name);
  if (!sync_wanted() || (self.tags.nosync && !listed)) {
    emit(ClearNovote{}, "this member is not a voter");
  } else if (caught_up() && listed) {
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
  observe(50ms);
  if (!rejoining.missing_wal.gone.empty() && rejoining.missing_wal.term == term) return begin_anew_without_wal();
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
      if (!stopped() || (member.role == model::Role::primary && member.term >= term)) return;
      if (now < patience) return wake(patience);
      return start_standby(why);
    }
    case Divergence::rewind:
      return rewind_or_clone(why, true);
    case Divergence::clone:
      return rewind_or_clone(why, false);
    case Divergence::none:
      break;
  }
  for (const auto& [timeline, record] : c().timelines) {
    bool in_history = v->upstream && (timeline == v->upstream->timeline || v->upstream->ends.contains(timeline));
    auto known = pg().timeline_nonces.find(timeline);
    if (in_history && (known == pg().timeline_nonces.end() || known->second != record.value.nonce)) {
      emit(RecordTimeline{timeline, record.value.nonce}, fmt::format("following {} of term {}", leader, term));
      return;
    }
  }
  if (!configured(want, fmt::format("following {} of term {}", leader, term))) return;
  if (running() && lacks_wal(leader, member, term)) return;
  if (stopped() && may_start()) emit(StartPg{false}, fmt::format("following {}", leader));
}

// Our WAL went elsewhere. It is rewound where that is allowed and works, and given up only where the settings say so.
void Core::Impl::rewind_or_clone(const std::string& why, bool rewindable) {
  const bool use_pg_rewind = self.use_pg_rewind.value_or(config().postgresql.use_pg_rewind);
  const bool rewind = rewindable && use_pg_rewind;
  const bool fails = rejoining.failed_rewinds.term == (current_term()) && rejoining.failed_rewinds.count >= 3;
  if (rewind && !fails) return rejoin(why, false);
  const bool may_clone = use_pg_rewind && self.remove_data_on_rewind_failure;
  if (may_clone || (!rewind && self.remove_data_on_diverged_timelines)) return rejoin(why, true);
  if (rewind) {  // the source may be another one, or keep more WAL, by and by
    retry.clone_at = std::max(retry.clone_at, rejoining.failed_rewinds.at + waits::kRetryLater);
    rejoin(why, false);
  }
  observe(1s);
  d.state = fmt::format("{}: {}, and {} is off, so this data directory is left unchanged; run pgdba cluster reinit {} to reinitialize it", why,
                        rewind ? "pg_rewind failed" : rewindable ? "use_pg_rewind is off" : "pg_rewind cannot be used",
                        use_pg_rewind ? "remove_data_directory_on_rewind_failure" : "remove_data_directory_on_diverged_timelines", self.name);
}

// The leader's own record of the timeline that it is about to begin shows that our WAL is an ancestor of it (R3): so we
// stream from the leader while it is still promoted, and are there when it can write. Once it says that it is a primary
// and we do not stream, its history decides.
bool Core::Impl::before_fork(const std::string& leader, model::Term term) const {
  auto member = c().members.find(leader);
  if (etcd.reset_at || !c().term || term != newest_term || member == c().members.end()) return false;
  auto record = c().timelines.find(c().term->value.timeline);
  if (record == c().timelines.end() || record->second.value.term != term || record->second.value.node != leader) return false;
  const bool primary = member->second.value.role == model::Role::primary && member->second.value.term >= term;
  if (primary && pg().answers->streaming_from != leader) return false;
  const uint32_t parent = record->second.value.parent;
  return parent != 0 && pg().answers->wal_exhausted && pg().answers->timeline == parent && term_of(parent) &&
         pg().answers->flush_lsn <= record->second.value.begins;
}

// A leader that runs pgdba says in its member key when it is out of recovery. Before that a connection costs it a process
// and is no use.
void Core::Impl::ask_history(const std::string& leader, const model::Member& member, model::Term term) {
  const bool told = !member.runs_pgdba() || (member.role == model::Role::primary && member.term >= term);
  const Duration every = told ? 50ms : 500ms;
  const BootTime next = std::max(rejoining.history_asked, told ? BootTime{} : leader_seen_first(term)) + every;
  if (now < next) return wake(next);
  if (under_way<FetchHistory>()) return;
  rejoining.history_asked = now;
  emit(FetchHistory{leader, member.conn_url}, "the leader's timeline and history");
  wake(now + every);
}

// An acquisition lists its predecessor by name alone, whatever a PANIC has left of its data: that a member is listed proves
// nothing before it has streamed again what it may have confirmed once (H4).
bool Core::Impl::caught_up() {
  if (!rules.h4_not_behind_voters) return true;
  const model::Term term = current_term();
  if (rejoining.catch_up.started != server.started_since || rejoining.catch_up.term != term) {
    if (!c().leader) return false;
    const auto& up = v->upstream;
    const BootTime since = std::max(server.started_since, leader_seen_first(term));
    if (!up || up->from != leader_name() || up->in_recovery || (up->term != 0 && up->term != term) || up->asked_at < since) {
      ask_history(leader_name(), c().members.at(leader_name()).value, term);
      return false;
    }
    rejoining.catch_up = {server.started_since, term, up->flush_lsn};
  }
  return running() && pg().answers->flush_lsn >= rejoining.catch_up.end;
}

Core::Impl::Divergence Core::Impl::find_divergence(std::string& why) {
  const std::string leader = leader_name();
  const model::Term term = current_term();
  if (running() && before_fork(leader, term)) return Divergence::none;
  const auto& up = v->upstream;
  const bool leads = up && (!up->in_recovery || of_remote_primary());  // a standby leader of Patroni's streams on
  if (!up || up->from != leader || !leads || (up->term != 0 && up->term != term) || up->asked_at < leader_seen_first(term)) {
    why = fmt::format("waiting for {} to become the primary of term {}", leader, term);
    return Divergence::unknown;
  }
  if (copied_from_leader()) return Divergence::none;
  uint32_t timeline = 0;
  Lsn end;
  if (stopped()) {
    timeline = pg().wal_end->timeline;
    end = pg().wal_end->lsn;
  } else {
    if (!running() || (!pg().answers->wal_exhausted && rules.w4_position_after_freeze)) {
      why = "waiting until PostgreSQL has read all of its own WAL";
      return Divergence::unknown;
    }
    timeline = pg().answers->timeline;
    end = pg().answers->flush_lsn;
  }
  auto recorded = c().timelines.find(timeline);
  if (rules.r1_unique_timelines && recorded != c().timelines.end() && !term_of(timeline)) {
    if (note_streamed_timeline()) {
      why = fmt::format("recording streamed timeline {}", timeline);
      return Divergence::unknown;
    }
    why = fmt::format("local timeline {} does not match the record in etcd", timeline);
    return Divergence::clone;
  }
  if (!rules.r3_rewind_past_fork) return Divergence::none;
  if (timeline == up->timeline) {
    if (!stopped() && !pg().answers->streaming_from.empty()) return Divergence::none;
    if (end <= up->flush_lsn || up->flush_lsn == Lsn{}) return Divergence::none;
    // The answer may be older than our reading: believe only one that was asked for after this end was seen.
    if (rejoining.ahead_seen.first != end) rejoining.ahead_seen = {end, now};
    if (up->asked_at <= rejoining.ahead_seen.second) {
      why = "requesting the leader's WAL position again";
      return Divergence::unknown;
    }
    why = fmt::format("local WAL ends at {}, past the leader's {} on the same timeline", format_lsn(end), format_lsn(up->flush_lsn));
    return Divergence::clone;
  }
  auto left = up->ends.find(timeline);
  if (left == up->ends.end() || timeline > up->timeline) {
    why = fmt::format("local timeline {} is not in the leader's history", timeline);
    return Divergence::rewind;
  }
  if (end > left->second) {
    why = fmt::format("local WAL ends at {} on timeline {}, past the fork at {}", format_lsn(end), timeline, format_lsn(left->second));
    return Divergence::rewind;
  }
  return Divergence::none;
}

bool Core::Impl::may_replace(bool by_clone, std::string& waiting) {
  const std::string leader = leader_name();
  auto member = c().members.find(leader);
  if (member == c().members.end()) {
    waiting = fmt::format("waiting for the member key of {}", leader);
    return false;
  }
  bool listed = sync_active() && c().sync->value.standbys.contains(self.name);
  if (listed && rules.w9_no_clone_of_voter && rules.r2_keep_other_copy) {
    waiting = "waiting until the leader has dropped this member from the sync set";
    return false;
  }
  waiting = "waiting for a fresh view of etcd";
  if (!dcs_ready() || c().as_of + 2 * b.ttl < now) return false;
  const model::Term term = current_term();
  bool leader_ready = member->second.value.ready_term >= term;
  // Who never is synchronous never confirms to the leader: waiting for it would be for ever.
  long others = std::ranges::count_if(c().members, [&](const auto& m) {
    return m.first != self.name && m.first != leader && !m.second.value.tags.nosync;
  });
  bool others_exist = others >= sync_node_count();
  // When etcd says "leader only" and every other member waits likewise, the first by name goes first. Who lacks WAL can confirm
  // nothing: it is no use to wait for it, and it is cloned before the others are rewound only when they all lack some.
  const bool lacks = !rejoining.missing_wal.gone.empty() && rejoining.missing_wal.term == term;
  const bool alone = sync_active() && c().sync->value.leader == leader && c().sync->value.standbys.empty();
  bool my_turn = alone && by_clone == lacks && std::ranges::none_of(c().members, [&](const auto& m) {
                   if (m.first == self.name || m.first == leader || (lacks && m.second.value.tags.nosync)) return false;
                   return lacks ? !m.second.value.lacks_wal || m.first < self.name
                                : m.first < self.name && m.second.value.leaving_sync && !m.second.value.lacks_wal;
                 });
  // In strict mode the leader never opens alone, so where all others wait, too, the first by name is cloned while they keep their data.
  if (alone && by_clone && !lacks && config().synchronous_mode_strict && !orders.reinitialize) {
    my_turn = std::ranges::all_of(c().members, [&](const auto& m) {
      return m.first == self.name || m.first == leader || (m.first > self.name && m.second.value.leaving_sync);
    });
  }
  if (rules.r2_keep_other_copy && pg().data == model::DataDir::present && sync_wanted() && others_exist && !leader_ready && !my_turn) {
    waiting = fmt::format("waiting for enough other members to reach the promotion LSN of {}", leader);
    return false;
  }
  return true;
}

// Out of the sync set first, n others must hold what we may destroy, and only then stop, mark and rewind or clone.
void Core::Impl::rejoin(const std::string& why, bool by_clone) {
  const std::string leader = leader_name();
  auto member = c().members.find(leader);
  observe(100ms);
  wake(now + 100ms);
  // A healthy voter that is only asked to be made anew confirms the leader's start first.
  bool leader_ready = member != c().members.end() && member->second.value.ready_term >= (current_term());
  bool streams_here = running() && pg().answers->streaming_from == leader;
  rejoining.leave_sync = leader_ready || !streams_here || !sync_wanted();
  std::string waiting;
  if (!may_replace(by_clone, waiting)) {
    d.state = fmt::format("{}: {}", why, waiting);
    return;
  }
  if (!by_clone && member->second.value.checkpoint_after_promote_pending) {
    d.state = fmt::format("{}: waiting for the first checkpoint of {}", why, leader);
    return;
  }
  // Nothing whole is destroyed before its source was seen alive: the leader may own the lock and have lost its disk.
  const auto& up = v->upstream;
  const model::Term term = current_term();
  const bool alive = up && up->from == leader && !up->in_recovery && (up->term == 0 || up->term == term) && now <= up->asked_at + b.ttl;
  if (pg().data == model::DataDir::present && !alive) {
    d.state = fmt::format("{}: waiting for {} to respond as the primary", why, leader);
    return ask_history(leader, member->second.value, term);
  }
  if (!local_ready()) {
    d.state = under_way<Clone>() ? fmt::format("cloning from {}", leader) : fmt::format("{}: {}", why, by_clone ? "cloning" : "rewinding");
    return;
  }
  d.state = why;
  if (now < retry.clone_at) return wake(retry.clone_at);
  if (!stopped()) {
    if (pg().process == PgProcess::running) emit(StopPg{StopPg::Mode::fast, b.fast_stop}, why);
    return;
  }
  if (!pg().all_dead && rules.g1_all_dead) return;
  if (pg().data == model::DataDir::present && !pg().novote) {
    emit(MarkNovote{}, why);
    return;
  }
  rejoining.copying_in = current_term();
  if (by_clone) {
    emit(Clone{leader, member->second.value.conn_url}, why);
  } else {
    emit(Rewind{leader, member->second.value.conn_url}, why);
  }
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
  if (listed && rules.w9_no_clone_of_voter) {
    d.state = "waiting until the leader has dropped this member from the sync set";
    return;
  }
  if (!local_ready() || !dcs_ready()) return;
  if (now < retry.clone_at) return wake(retry.clone_at);
  d.state = fmt::format("cloning from {}", leader_name());
  rejoining.copying_in = current_term();
  emit(Clone{leader_name(), member->second.value.conn_url}, why);
}

}  // namespace pgdba::ha
