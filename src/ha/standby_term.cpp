// Standby terms: the demotion of a cluster, the election of a standby leader, and the promotion of a cluster.
//
// Invariant (L6): no server becomes a primary in a standby term, or while its agent's configuration names a remote
// primary. Only the lock holder changes the kind of term, in a transaction that compares `leader` and `config`.
// Invariant (C1): a demotion loses no acknowledged write. Until the standby term begins, leaders are elected as in any
// other cluster. The term then records the end of the leader's WAL, and a member that lacks it does not lead.
// Invariant (C7): the `sync` of a promotion lists only members that have flushed all of the leader's WAL.
#include <fmt/format.h>

#include <algorithm>

#include "ha/impl.h"
#include "model/tags.h"

namespace pgdba::ha {

using model::Key;
using model::KeyKind;
using model::PgConfig;
using model::PgProcess;

bool Core::Impl::site_superseded() const {
  return config().site.superseded || v->site == SiteStanding::superseded;
}

bool Core::Impl::of_remote_primary() const {
  return (config().standby_cluster || site_superseded()) && rules.l6_standby_cluster;
}

bool Core::Impl::in_standby_term() const {
  if (mixed.termless) return false;
  return c().term && c().term->value.cause == kStandbyTerm && (!c().leader || leader_name() == c().term->value.leader);
}

bool Core::Impl::led_by_standby() const {
  return runs_patroni(leader_name()) ? of_remote_primary() : in_standby_term();
}

// Synchronous mode lasts until the standby term deletes `sync` (C1).
bool Core::Impl::sync_wanted() const {
  if (config().synchronous_mode == model::SyncMode::off) return false;
  return !of_remote_primary() || (sync_active() && !led_by_standby());
}

// pg_hba.conf does not affect existing sessions, so a standby is restarted. A primary is stopped by demote_cluster().
void Core::Impl::disconnect_superseded_clients() {
  if (!site_superseded() || !running() || !pg().answers->in_recovery || writability.may_write || !local_ready()) return;
  if (pg().loaded && !pg().loaded->gate_closed)
    emit(StopPg{StopPg::Mode::fast, b.fast_stop}, "the other site was promoted");
}

// The lock holder acquires its own lock again. A lock confirmation in flight would fail on the new revision.
void Core::Impl::change_term(Txn txn, model::TermRecord term, const std::optional<model::SyncState>& new_sync,
                             const std::string& why) {
  if (!dcs_ready() || !lease.may_move()) return wake(now + 20ms);
  txn.compares.push_back(unchanged(KeyKind::leader, c().leader));
  txn.compares.push_back(unchanged(KeyKind::sync, c().sync));
  if (term.cause == kStandbyTerm) {
    acquisition.standby_term = std::move(term);
    take_lock(std::move(txn), kStandbyTerm, std::nullopt, std::nullopt, why);
  } else {
    take_lock(std::move(txn), term.cause, next_timeline(), new_sync, why);
  }
  if (!lane_idle(Lane::dcs)) lease.forget_lock();
}

// `txn` can already change the timeline records.
void Core::Impl::begin_standby_term(Txn txn, const std::string& why) {
  const model::Position end = known_local_wal();
  model::TermRecord term;
  term.cause = kStandbyTerm;
  term.timeline = end.timeline;
  if (in_standby_term() && !end_of_local_wal() && !pg().fresh_copy) {
    term = c().term->value;
  } else if (written_here(end.timeline) && (!in_standby_term() || c().term->value.demoted_at != Lsn{})) {
    term.demoted_at = end.lsn;
    if (!in_standby_term()) {
      term.preserved_to = end.lsn;
    } else if (end.timeline == c().term->value.timeline) {
      term.preserved_to = std::min(end.lsn, c().term->value.preserved_to);
    }
  }
  if (!in_standby_term() && begins_a_timeline() && !pg().timeline_nonces.contains(leader_timeline())) {
    txn.deletes.push_back(Key{KeyKind::timeline, std::to_string(leader_timeline())});  // reserved, but never used
  }
  if (!in_standby_term() && term_of(end.timeline) && end.timeline != leader_timeline()) {
    // No promotion follows this election, so the winner's timeline must itself outrank those that it abandons.
    model::TimelineRecord record = c().timelines.at(end.timeline).value;
    record.term = newest_term + 1;
    txn.puts.emplace_back(Key{KeyKind::timeline, std::to_string(end.timeline)}, record, 0);
  }
  if (c().sync) txn.deletes.push_back(Key{KeyKind::sync, {}});
  change_term(std::move(txn), std::move(term), std::nullopt, why);
}

// The duty of the lock holder in any other term, once the configuration names a remote primary.
void Core::Impl::demote_cluster() {
  say(Situation::demotes_cluster);
  observe(20ms);
  stop_if_hung();
  if (!stopped() && writability.may_write) {
    if (running() && !draining.checkpointed && !tenure.demoting && !site_superseded()) {
      if (!under_way<Checkpoint>()) emit(Checkpoint{}, "before the demotion, while clients are still served");
      return;
    }
    if (!local_ready() || pg().process == PgProcess::stopping) return;
    tenure.demoting = true;
    draining.checkpointed = false;
    emit(StopPg{StopPg::Mode::fast, primary_stop_budget(waits::kOrderedStop)}, d.state);
    return;
  }
  if (!local_ready() || !present() || (stopped() && !pg().all_dead)) return;
  if (!abort_switchover("the cluster is being demoted")) return;
  if (stopped() && !pg().wal_end) return measure("determining the end of local WAL");
  if (end_of_local_wal()) begin_standby_term({}, "the cluster is now a standby cluster");
}

// Stops streaming and replays what is left on disk and in the archive. Returns true when nothing is left.
bool Core::Impl::finish_replay() {
  const bool stalled = now >= std::max(tenure.promotion_wanted_at, tenure.replayed.second) + waits::kNextWalFromArchive;
  if (running() && pg().answers->replay_lsn != tenure.replayed.first) tenure.replayed = {pg().answers->replay_lsn, now};
  if (stalled && running() && pg().answers->has_archive && !pg().answers->starved && !tenure.archive_abandoned) {
    tenure.archive_abandoned = true;
    stop_now("restore_command makes no progress; promoting without the archive");
    return false;
  }
  const auto upstream = tenure.archive_abandoned ? PgConfig::Upstream::none : PgConfig::Upstream::remote;
  if (!run_standby(standby_config(upstream), "preparing to promote the cluster")) return false;
  const model::PgAnswers& answers = *pg().answers;
  if (answers.replay_paused) {
    emit(StopPg{StopPg::Mode::fast, b.fast_stop}, "WAL replay is paused");
    return false;
  }
  const bool archive_polled = !answers.has_archive || now >= tenure.promotion_wanted_at + waits::kRetry;
  return answers.wal_exhausted && answers.starved && answers.streaming_from.empty() && archive_polled;
}

// The members that can replace this leader if it fails during the promotion; nullopt while more may catch up.
std::optional<model::SyncState> Core::Impl::sync_of_promotion() const {
  const BootTime limit = std::max(tenure.promotion_wanted_at, tenure.replayed.second) + waits::kStandbyStreams;
  std::vector<std::string> voters;
  for (const auto& [name, member] : c().members) {
    if (name == self.name || !model::may_be_synchronous(member.value.tags) || member.value.leaving_sync) continue;
    const auto& rows = pg().answers->replication;
    const auto row = std::ranges::find(rows, name, &model::ReplicationRow::application_name);
    if (row == rows.end()) continue;
    if (row->flush >= pg().answers->flush_lsn || !rules.c7_voters_have_all_wal) {
      voters.push_back(name);
    } else if (now < limit) {
      return std::nullopt;
    }
  }
  rank_sync_candidates(voters);
  const size_t count = std::min(voters.size(), static_cast<size_t>(std::max(1, sync_node_count())));
  if (config().synchronous_mode == model::SyncMode::priority) voters.resize(count);
  return model::SyncState{self.name, static_cast<int>(voters.size() - count), {voters.begin(), voters.end()}};
}

// The duty of the standby leader once the configuration no longer names a remote primary.
void Core::Impl::promote_cluster() {
  d.state = "promoting the cluster: replaying the remaining WAL";
  observe(20ms);
  if (tenure.promotion_wanted_at == BootTime{}) tenure.promotion_wanted_at = now;
  if (!finish_replay() || !record_timelines(nullptr)) return;
  const Lsn required = config().site.required_lsn;
  if (rules.c5_required_position && pg().answers->flush_lsn < required) {
    d.state =
        fmt::format("not promoted: local WAL ends before {}, where the other site stopped; run: pgdba cluster promote",
                    format_lsn(required));
    d.warnings.push_back(d.state);
    const auto has_it = [&](const auto& m) {
      return may_take_over(m.first, m.second.value) && m.second.value.xlog_location >= required;
    };
    if (std::ranges::any_of(c().members, has_it)) resign_as_standby_leader(d.state);
    return;
  }
  if (pg().novote) return void(emit(ClearNovote{}, "the cluster is promoted with this data"));
  const std::optional<model::SyncState> first_sync = sync_wanted() ? sync_of_promotion() : std::nullopt;
  if (sync_wanted() && !first_sync) return;
  model::TermRecord term;
  term.cause = "promotion";
  change_term({}, std::move(term), first_sync, "the configuration no longer names a remote primary");
}

void Core::Impl::resign_as_standby_leader(const std::string& why) {
  retry.lead_at = now + waits::kCandidateTakesLock;
  release_lock(why);
}

bool Core::Impl::lacks_demoted_wal() const {
  const model::TermRecord& term = c().term->value;
  if (!rules.c1_demoted_wal || term.demoted_at == Lsn{}) return false;
  if (pg().fresh_copy && term.leader == self.name) return false;  // it has been replaced by the remote primary's
  const uint32_t timeline = known_local_wal().timeline;
  if (!term_of(timeline) && (pg().fresh_copy || timeline > term.timeline)) return false;  // it came from there as well
  const auto own = own_position();
  return !own || *own < position_on(term.timeline, term.demoted_at);
}

// Data that has never belonged to a cluster can begin a standby cluster. Otherwise rule D2 selects the leader.
bool Core::Impl::competes_as_standby_leader() const {
  if (c().leader && leader_name() != self.name) return false;
  if (!no_cluster()) return in_standby_term();
  const bool claimed = c().initialize && new_cluster.lease != 0 && c().initialize->lease == new_cluster.lease;
  const bool remembered = std::ranges::any_of(
      c().data, [&](const auto& word) { return word.first != self.name && !word.second.value.members.empty(); });
  return of_remote_primary() && present() && !pg().pristine && (claimed || !disk.record) && !remembered;
}

void Core::Impl::create_standby_cluster() {
  d.state = "creating a standby cluster from the local data";
  if (!stopped() && (!running() || !pg().answers->in_recovery)) {
    d.state =
        "standby_cluster is set, but the local server is not a running standby: stop it, or remove standby_cluster";
    return;
  }
  if (!local_ready() || !self.tags.may_lead()) return;
  Txn txn;
  txn.compares.push_back(unchanged(KeyKind::initialize, c().initialize));
  txn.puts.emplace_back(Key{KeyKind::initialize, {}}, std::to_string(pg().control->system_id), 0);
  if (!c().config) txn.puts.emplace_back(Key{KeyKind::config, {}}, PutBootstrapConfig{}, 0);
  begin_standby_term(std::move(txn), "initialized a new standby cluster");
}

// Why this member leaves the lock to another one; empty if it does not.
std::string Core::Impl::why_not_standby_leader() {
  probe_all(300ms);
  // A preferred member may be unable to acquire the lock.
  const bool defers = now < etcd.leader_seen_at + b.ttl;
  const std::string candidate = c().failover && !c().failover->value.scheduled_at ? c().failover->value.candidate : "";
  const bool lacks_wal = lacks_demoted_wal();
  if (candidate == self.name && !lacks_wal) return {};
  if (defers && candidate != self.name && c().members.contains(candidate))
    return candidate + " was requested as the leader";
  const bool resigned = lock_was_released();
  const auto own = own_position();
  std::set<std::string> silent = disk.record ? disk.record->members : std::set<std::string>{c().term->value.leader};
  silent.erase(self.name);
  for (const auto& [name, member] : c().members) {
    if (name == self.name) continue;
    const auto peer = v->peers.find(name);
    if (peer == v->peers.end() || peer->second.answered_at <= etcd.leader_seen_at)
      return "requesting the position of " + name;
    if (peer->second.no_data) silent.erase(name);
    if (!peer->second.api_answered || !peer->second.position) continue;
    silent.erase(name);
    const model::Position theirs = position_on(peer->second.timeline, *peer->second.position);
    const bool competes = defers && member.value.tags.may_lead() && !(resigned && name == c().term->value.leader);
    if (theirs > own && (competes || (lacks_wal && member.value.tags.may_lead()))) return name + " is ahead";
    if (theirs > own && lacks_wal && !remote_primary_supersedes_wal()) {
      return fmt::format(
          "only {0} has the WAL that was written before the demotion, and it cannot lead; remove its nofailover tag, "
          "then run: pgdba cluster reload {0}",
          name);
    }
    if (competes && theirs == own && member.value.tags.failover_priority > self.tags.failover_priority) {
      return name + " has the same WAL position and a higher failover_priority";
    }
  }
  if (!lacks_wal || silent.empty()) return {};
  return fmt::format(
      "this member lacks WAL that was written before the demotion, and {} may have it; to continue without it, "
      "run: pgdba cluster recover",
      *silent.begin());
}

// A standby leader acknowledges no writes, so its successor need not wait for its lease.
void Core::Impl::compete_as_standby_leader() {
  observe(50ms);
  rejoining.leave_sync = false;
  if (!dcs_ready()) return;
  if (no_cluster()) return create_standby_cluster();
  if (of_another_cluster()) return refuse_foreign_data();
  const bool eligible = present() && self.tags.may_lead() && now >= retry.lead_at;
  if (c().leader) {
    if (eligible && !lacks_demoted_wal()) return begin_standby_term({}, "resuming as the standby leader");
    emit(Txn{{unchanged(KeyKind::leader, c().leader)}, {}, {Key{KeyKind::leader, {}}}},
         "the leader lock names this member, which cannot resume as the standby leader", TxnFor::release);
    return;
  }
  if (!present()) {
    d.state = "waiting for a standby leader to clone from";
    const auto could_lead = [&](const auto& m) { return may_take_over(m.first, m.second.value); };
    if (!unreadable() && std::ranges::none_of(c().members, could_lead)) copy_remote_primary("no member has data", true);
    return;
  }
  if (stopped()) start_standby("no standby leader yet");
  if (known_local_wal().timeline == leader_timeline() && note_streamed_timeline()) return;
  // A server that needs WAL or a rewind before it can start gets them only from a leader.
  if (!eligible || (!running() && now < etcd.leader_seen_at + b.ttl)) return;
  if (const std::string why = why_not_standby_leader(); !why.empty()) {
    d.state = "no standby leader: " + why;
    return;
  }
  Txn txn;
  if (c().failover && c().failover->value.present())
    txn.puts.emplace_back(Key{KeyKind::failover, {}}, model::FailoverRequest{}, 0);
  begin_standby_term(std::move(txn), "this is the most advanced reachable member of the standby cluster");
}

}  // namespace pgdba::ha
