// Compares local WAL with the leader's history, and rewinds or replaces a data directory that has diverged (section 8).
//
// Invariant: a data directory is rewound or wiped only when this member is out of the sync set (W9) and n others hold
// the leader's promotion LSN (R2).
#include <fmt/format.h>

#include <algorithm>

#include "ha/impl.h"
#include "model/tags.h"

namespace pgdba::ha {

using model::PgProcess;

// Our WAL went elsewhere. It is rewound where that is allowed and works, and given up only where the settings say so.
bool Core::Impl::rewind_or_clone(const std::string& why, bool rewindable) {
  const bool use_pg_rewind = self.use_pg_rewind.value_or(config().postgresql.use_pg_rewind);
  const bool rewind = rewindable && use_pg_rewind;
  const bool fails = rejoining.failed_rewinds.term == (current_term()) && rejoining.failed_rewinds.count >= 3;
  const bool may_clone = use_pg_rewind && self.remove_data_on_rewind_failure;
  if ((rewind && !fails) || may_clone || (!rewind && self.remove_data_on_diverged_timelines)) {
    rejoin(why, !rewind || fails);
    return true;
  }
  if (rewind) {  // the source may be another one, or keep more WAL, by and by
    retry.clone_at = std::max(retry.clone_at, rejoining.failed_rewinds.at + waits::kRetryLater);
    rejoin(why, false);
  }
  observe(1s);
  d.state = fmt::format(
      "{}: {}, and {} is off, so this data directory is left unchanged; run pgdba cluster reinit {} to reinitialize it",
      why,
      rewind       ? "pg_rewind failed"
      : rewindable ? "use_pg_rewind is off"
                   : "pg_rewind cannot be used",
      use_pg_rewind ? "remove_data_directory_on_rewind_failure" : "remove_data_directory_on_diverged_timelines",
      owner() ? self.name + " --force" : self.name);
  return rewind && now >= retry.clone_at;
}

// The leader's own record of the timeline that it is about to begin shows that our WAL is an ancestor of it (R3): so we
// stream from the leader while it is still promoted, and are there when it can write. Once it says that it is a primary
// and we do not stream, its history decides.
bool Core::Impl::before_fork(const std::string& leader, model::Term term) const {
  auto member = c().members.find(leader);
  if (etcd.reset_at || !c().term || term != newest_term || member == c().members.end()) return false;
  if (mixed.termless) return false;
  auto record = c().timelines.find(c().term->value.timeline);
  if (record == c().timelines.end() || record->second.value.term != term || record->second.value.node != leader)
    return false;
  const bool primary = member->second.value.role == model::Role::primary && member->second.value.term >= term;
  if (primary && pg().answers->streaming_from != leader) return false;
  const uint32_t parent = record->second.value.parent;
  return parent != 0 && pg().answers->wal_exhausted && pg().answers->timeline == parent && term_of(parent) &&
         pg().answers->flush_lsn <= record->second.value.begins;
}

// A leader that runs pgdba says in its member key when it is out of recovery. Before that a connection costs it a
// process and is no use.
void Core::Impl::ask_history(const std::string& leader, const model::Member& member, model::Term term) {
  const bool told = !member.runs_pgdba() || (member.role == model::Role::primary && member.term >= term);
  const Duration every = told && !led_by_standby() ? 50ms : 500ms;
  const BootTime next = std::max(rejoining.history_asked, told ? BootTime{} : leader_seen_first(term)) + every;
  if (now < next) return wake(next);
  if (under_way<FetchHistory>()) return;
  rejoining.history_asked = now;
  emit(FetchHistory{leader, member.conn_url}, "the leader's timeline and history");
  wake(now + every);
}

// An acquisition lists its predecessor by name alone, whatever a PANIC has left of its data: that a member is listed
// proves nothing before it has streamed again what it may have confirmed once (H4).
bool Core::Impl::caught_up() {
  if (!rules.h4_not_behind_voters) return true;
  const model::Term term = current_term();
  if (rejoining.catch_up.started != server.started_since || rejoining.catch_up.term != term) {
    if (!c().leader) return false;
    const UpstreamHistory* up = upstream();
    const BootTime since = std::max(server.started_since, leader_seen_first(term));
    if (!up || up->from != leader_name() || up->in_recovery || (up->term != 0 && up->term != term) ||
        up->asked_at < since) {
      ask_history(leader_name(), c().members.at(leader_name()).value, term);
      return false;
    }
    rejoining.catch_up = {server.started_since, term, up->flush_lsn};
  }
  return running() && pg().answers->flush_lsn >= rejoining.catch_up.end;
}

// Another cluster's server can respond at the address of a lost member.
const UpstreamHistory* Core::Impl::upstream() const {
  if (!v->upstream || !v->cluster) return nullptr;
  return no_cluster() || c().initialize->value == std::to_string(v->upstream->system_id) ? &*v->upstream : nullptr;
}

const UpstreamHistory* Core::Impl::leader_history() const {
  const UpstreamHistory* up = upstream();
  if (!up || up->from != leader_name() || (up->in_recovery && !led_by_standby())) return nullptr;
  const model::Term term = current_term();
  return (up->term == 0 || up->term == term) && up->asked_at >= leader_seen_first(term) ? up : nullptr;
}

// A rewound server does not finish starting without WAL from its source. After a change of leader it is stopped, so
// that it can be compared with the new leader's history. A change of relay is no reason: it would interrupt a long
// recovery.
void Core::Impl::stop_stranded_copy() {
  if (pg().process != PgProcess::starting || !pg().fresh_copy || !local_ready()) return;
  const model::Role role = c().members.at(leader_name()).value.role;
  if (role != model::Role::primary && role != model::Role::standby_leader) return;
  const BootTime term_since = leader_seen_first(current_term());
  const bool direct = model::replicates_from(self.tags).empty() && !follows_archive();
  const bool outdated = server.started_since < term_since || (direct && pg().on_disk.upstream_member != leader_name());
  if (outdated && now >= std::max(server.started_since, term_since) + waits::kNextWal)
    emit(StopPg{StopPg::Mode::fast, b.fast_stop}, "the leader changed before this copy became consistent");
}

Core::Impl::Divergence Core::Impl::find_divergence(std::string& why) {
  const std::string leader = leader_name();
  const model::Term term = current_term();
  if (running() && before_fork(leader, term)) return Divergence::none;
  const UpstreamHistory* up = leader_history();
  if (up == nullptr) {
    why = fmt::format("waiting for {} to become the primary of term {}", leader, term);
    return Divergence::unknown;
  }
  if (copied_from_leader()) return Divergence::none;
  if (led_by_standby()) return divergence_in_standby_cluster(why);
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
  // Data without a nonce may have been promoted outside the cluster, as a separated copy is (R1).
  const bool unidentified = rules.r1_unique_timelines && !pg().timeline_nonces.contains(timeline);
  if ((mixed.termless || unidentified) && timeline_collides(timeline, *up)) {
    why = fmt::format("local timeline {} differs from the leader's timeline with that number", timeline);
    return Divergence::clone;
  }
  auto recorded = c().timelines.find(timeline);
  if (rules.r1_unique_timelines && recorded != c().timelines.end() && !term_of(timeline) && !mixed.termless) {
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
    why = fmt::format("local WAL ends at {}, past the leader's {} on the same timeline", format_lsn(end),
                      format_lsn(up->flush_lsn));
    return Divergence::clone;
  }
  auto left = up->ends.find(timeline);
  if (left == up->ends.end() || timeline > up->timeline) {
    why = fmt::format("local timeline {} is not in the leader's history", timeline);
    return Divergence::rewind;
  }
  if (end > left->second) {
    why = fmt::format("local WAL ends at {} on timeline {}, past the fork at {}", format_lsn(end), timeline,
                      format_lsn(left->second));
    return Divergence::rewind;
  }
  return Divergence::none;
}

// Marks the timelines of the leader's history before they are streamed (R1). Returns true if a mark is being written.
bool Core::Impl::mark_leader_timelines() {
  if (upstream() == nullptr) return false;
  const UpstreamHistory& leader = *upstream();
  // A replica or a standby leader can have another timeline than the one that etcd records under that number (C2).
  const bool may_collide = led_by_standby() || (copied_from_leader() && !sources.cloned_replica.empty());
  for (const auto& [timeline, record] : c().timelines) {
    if (timeline != leader.timeline && !leader.ends.contains(timeline)) continue;
    const bool reported = led_by_standby() && leader.marks.contains(timeline);
    const std::string& mark = reported ? leader.marks.at(timeline) : record.value.nonce;
    if (const auto local = pg().timeline_nonces.find(timeline); local != pg().timeline_nonces.end()) {
      const bool identifies_wal = timeline > 1 && pg().timeline_starts.contains(timeline) &&
                                  !is_derived_mark(local->second) && !is_derived_mark(mark);
      if (local->second == mark || (may_collide && identifies_wal)) continue;
    }
    emit(RecordTimeline{timeline, mark}, fmt::format("following {} of term {}", leader_name(), current_term()));
    return true;
  }
  return false;
}

constexpr Duration kLeaderConfirmationAge = 2s;

// While the leader's PostgreSQL is down, an older copy of the database can respond at its address.
bool Core::Impl::leader_agent_seen_after(BootTime time) const {
  const BootTime since = std::max(time, now - kLeaderConfirmationAge);
  if (etcd.beat_seen.second > since && c().members.at(leader_name()).value.state == model::PgState::running)
    return true;
  const auto peer = v->peers.find(leader_name());
  return peer != v->peers.end() && peer->second.asked_at >= since && peer->second.is_primary && peer->second.running;
}

bool Core::Impl::may_replace(bool by_clone, std::string& waiting) {
  const std::string leader = leader_name();
  auto member = c().members.find(leader);
  if (member == c().members.end()) {
    waiting = fmt::format("waiting for the member key of {}", leader);
    return false;
  }
  // A restored leader already has the replication role, but its post_bootstrap can still fail.
  if (self.custom_bootstrap && !present() && member->second.value.state == model::PgState::bootstrap_starting) {
    waiting = "waiting for leader to bootstrap";
    return false;
  }
  bool listed = sync_active() && c().sync->value.standbys.contains(self.name);
  // In strict mode, Patroni keeps listing its last standby even if that one cannot stream.
  if (mixed.termless && config().synchronous_mode_strict && c().members.size() <= 2) listed = false;
  if (listed && rules.w9_no_clone_of_voter && rules.r2_keep_other_copy) {
    waiting = "waiting until the leader has dropped this member from the sync set";
    return false;
  }
  waiting = "waiting for a fresh view of etcd";
  if (!dcs_ready() || c().as_of + 2 * b.ttl < now) return false;
  const model::Term term = current_term();
  bool leader_ready = leader_is_ready(member->second.value);
  // Who never is synchronous never confirms to the leader: waiting for it would be for ever.
  long others = std::ranges::count_if(c().members, [&](const auto& m) {
    const bool temporary_tag = m.second.value.leaving_sync && runs_patroni(leader);  // see member_record()
    return m.first != self.name && m.first != leader &&
           (temporary_tag || model::may_be_synchronous(m.second.value.tags));
  });
  bool others_exist = others >= sync_node_count();
  // When etcd says "leader only" and every other member waits likewise, the first by name goes first. Who lacks WAL can
  // confirm nothing: it is no use to wait for it, and it is cloned before the others are rewound only when they all
  // lack some.
  const bool lacks = !rejoining.missing_wal.gone.empty() && rejoining.missing_wal.term == term;
  const bool alone = sync_active() && c().sync->value.leader == leader && c().sync->value.standbys.empty();
  bool my_turn = alone && by_clone == lacks && std::ranges::none_of(c().members, [&](const auto& m) {
                   if (m.first == self.name || m.first == leader) return false;
                   if (lacks && !model::may_be_synchronous(m.second.value.tags)) return false;
                   return lacks ? !m.second.value.lacks_wal || m.first < self.name
                                : m.first < self.name && m.second.value.leaving_sync && !m.second.value.lacks_wal;
                 });
  // In strict mode the leader never opens alone, so where all others wait, too, the first by name is cloned while they
  // keep their data.
  if (alone && by_clone && !lacks && config().synchronous_mode_strict && !orders.reinitialize) {
    my_turn = std::ranges::all_of(c().members, [&](const auto& m) {
      return m.first == self.name || m.first == leader || (m.first > self.name && m.second.value.leaving_sync);
    });
  }
  if (rules.r2_keep_other_copy && pg().data == model::DataDir::present && sync_wanted() && others_exist &&
      !leader_ready && !my_turn) {
    waiting = fmt::format("waiting for enough other members to reach the promotion LSN of {}", leader);
    return false;
  }
  return true;
}

// Out of the sync set first, n others must hold what we may destroy, and only then stop, mark and rewind or clone.
void Core::Impl::rejoin(const std::string& why, bool by_clone) {
  // Before PostgreSQL 16, pg_rewind does not reliably work against a standby.
  if (led_by_standby() && (owner() || !by_clone)) return copy_remote_primary(why, by_clone);
  const std::string leader = leader_name();
  auto member = c().members.find(leader);
  observe(100ms);
  wake(now + 100ms);
  // A healthy voter that is only asked to be made anew confirms the leader's start first.
  bool leader_ready = member != c().members.end() && leader_is_ready(member->second.value);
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
  const UpstreamHistory* up = upstream();
  const model::Term term = current_term();
  const bool alive = up && up->from == leader && (!up->in_recovery || led_by_standby()) &&
                     (up->term == 0 || up->term == term) && now <= up->asked_at + b.ttl;
  if (pg().data == model::DataDir::present && !alive) {
    d.state = fmt::format("{}: waiting for {} to respond as the primary", why, leader);
    return ask_history(leader, member->second.value, term);
  }
  if (local_ready() && pg().data == model::DataDir::present && member->second.value.runs_pgdba() &&
      !leader_agent_seen_after(up->asked_at)) {
    d.state = fmt::format("{}: waiting for the agent of {} to confirm that it runs the primary", why, leader);
    probe(leader, 100ms);
    return wake(now + 100ms);
  }
  if (!local_ready()) {
    d.state = under_way<Clone>() ? fmt::format("cloning from {}", copy_source())
                                 : fmt::format("{}: {}", why, by_clone ? "cloning" : "rewinding");
    return;
  }
  d.state = why;
  replace_data(why, by_clone, leader, member->second.value.conn_url);
}

void Core::Impl::replace_data(const std::string& why, bool by_clone, const std::string& from,
                              const std::string& conn_url) {
  if (now < retry.clone_at) return wake(retry.clone_at);
  if (!stopped()) {
    if (pg().process != PgProcess::stopping) emit(StopPg{StopPg::Mode::fast, b.fast_stop}, why);
    return;
  }
  if (!pg().all_dead && rules.g1_all_dead) return;
  if (pg().data == model::DataDir::present && !pg().novote) {
    emit(MarkNovote{}, why);
    return;
  }
  rejoining.copying_in = current_term();
  if (by_clone && from == leader_name()) {
    clone_member(why);
  } else if (by_clone) {
    emit(Clone{from, conn_url}, why);
  } else {
    emit(Rewind{from, conn_url}, why);
  }
}

}  // namespace pgdba::ha
