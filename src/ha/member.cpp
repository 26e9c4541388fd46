// What this member knows of its own data, asks of others, wants its files to say, and publishes of itself.
#include <algorithm>
#include <utility>
#include <fmt/format.h>

#include "ha/impl.h"
#include "model/replication_state.h"

namespace pgdba::ha {

using model::Key;
using model::KeyKind;
using model::PgConfig;
using model::PgProcess;

std::optional<model::Term> Core::Impl::term_of(uint32_t timeline) const {
  if (!rules.r1_unique_timelines) return static_cast<model::Term>(timeline);
  auto known = c().timelines.find(timeline);
  auto mine = pg().timeline_nonces.find(timeline);
  if (known == c().timelines.end()) return std::nullopt;
  // Patroni stores no nonce with the data. Its timelines are identified by where they begin.
  if (mine == pg().timeline_nonces.end() && (!known->second.value.node.empty() || in_standby_term())) return std::nullopt;
  if (known->second.value.nonce != local_mark(timeline)) return std::nullopt;
  return known->second.value.term;
}

model::Position Core::Impl::position_on(uint32_t timeline, Lsn lsn) const {
  auto known = c().timelines.find(timeline);
  return {known == c().timelines.end() ? newest_term : known->second.value.term, timeline, lsn};
}

// A standby that still streams from the last leader gets the next timeline through it, perhaps before its own agent has
// read of the new term: data without a nonce. Every timeline is recorded in etcd before its first record is written, and
// no number twice, so what was streamed under a recorded number is that timeline, unless etcd has forgotten one: then
// this agent or another one has seen the reset, or data here that etcd certainly did not know.
bool Core::Impl::note_streamed_timeline() {
  if (pg().timeline_starts.empty() || !local_ready() || etcd.reset_at) return false;
  const uint32_t newest = pg().timeline_starts.rbegin()->first;
  auto record = c().timelines.find(newest);
  if (record == c().timelines.end() || pg().timeline_nonces.contains(newest) || etcd.unknown_timeline == newest) return false;
  if (record->second.value.node == self.name) return false;  // ours, and yet not noted here: not the one that we began
  for (const auto& [name, member] : c().members) {
    if (member.value.etcd_reset) return false;
  }
  for (const auto& [timeline, nonce] : pg().timeline_nonces) {
    auto known = c().timelines.find(timeline);
    if (known == c().timelines.end() || known->second.value.nonce != nonce) return false;
  }
  emit(RecordTimeline{newest, record->second.value.nonce}, "the timeline was streamed before it was recorded");
  return true;
}

std::optional<model::Position> Core::Impl::own_position() const {
  if (stopped()) {
    if (!pg().wal_end) return std::nullopt;
    auto term = term_of(pg().wal_end->timeline);
    if (!term) return std::nullopt;
    return model::Position{*term, pg().wal_end->timeline, pg().wal_end->lsn};
  }
  if (!running() || (rules.w4_position_after_freeze && pg().answers->in_recovery && !pg().answers->wal_exhausted)) return std::nullopt;
  auto term = term_of(pg().answers->timeline);
  if (!term) return std::nullopt;
  return model::Position{*term, pg().answers->timeline, pg().answers->flush_lsn};
}

bool Core::Impl::i_am_voter() const {
  // Who may not be synchronous is listed by name after it has led: it has what was acknowledged as any former leader has.
  return sync_active() && c().sync->value.standbys.contains(self.name) && present() && !pg().novote;
}

void Core::Impl::probe(const std::string& name, Duration at_most_every) {
  const auto& members = mixed.termless ? mixed.members : c().members;
  auto member = members.find(name);
  const bool in_failsafe_key = config().failsafe_mode && c().failsafe && c().failsafe->value.contains(name);
  if ((member == members.end() && !in_failsafe_key) || name == self.name) return;
  for (const auto& [id, p] : given.pending) {
    auto* probing = std::get_if<ProbePeer>(&p.body);
    if (probing && probing->name == name) return;
  }
  auto known = v->peers.find(name);
  if (known != v->peers.end() && now < known->second.asked_at + at_most_every) {
    wake(known->second.asked_at + at_most_every);
    return;
  }
  if (member == members.end()) return void(emit(ProbePeer{name, {}, c().failsafe->value.at(name)}, "position and ports"));
  emit(ProbePeer{name, member->second.value.conn_url, member->second.value.api_url}, "position and ports");
}

void Core::Impl::probe_all(Duration at_most_every) {
  for (const auto& [name, member] : c().members) probe(name, at_most_every);
}

PgConfig Core::Impl::standby_config(PgConfig::Upstream upstream) const {
  PgConfig want;
  want.upstream = upstream;
  // In synchronous mode no node ever has an empty list, except a leader under "leader only".
  if (sync_wanted()) want.sync_names = placeholder(config().synchronous_mode);
  // A former primary may have rows that a rewind will remove: nobody reads them (G4). Others serve on.
  want.gate_closed = pg().on_disk.term != 0 || pg().on_disk.gate_closed;
  if (!rules.g4_gate) want.gate_closed = false;
  if (site_superseded()) want.gate_closed = true;
  want.term = 0;
  return want;
}

bool Core::Impl::loaded_is(const PgConfig& want) const {
  if (stopped()) return pg().on_disk == want;
  return pg().on_disk == want && pg().loaded && *pg().loaded == want;
}

bool Core::Impl::configured(const PgConfig& want, const std::string& why) {
  if (loaded_is(want)) return true;
  observe(20ms);
  if (local_ready()) emit(ApplyConfig{want}, why);
  return false;
}

// At the start of a postmaster, a reading can show its incarnation with the previous crash. So every change counts.
void Core::Impl::note_crashed_process() {
  const std::pair reading(pg().crashed_pid, pg().incarnation);
  if (std::exchange(crashed_process.last_reading, reading) == reading || pg().crashed_pid == 0) return;
  crashed_process.pid = pg().crashed_pid;
  crashed_process.reported_until = now + waits::kCrashReported;
}

model::Member Core::Impl::member_record() const {
  model::Member m;
  m.conn_url = self.conn_url;
  m.api_url = self.api_url;
  m.proxy_url = self.proxy_url;
  m.version = self.version;
  m.pgdba_version = self.pgdba_version;
  m.tags = self.tags;
  m.scheduled_restart = v->scheduled_restart;
  m.term = newest_term;
  m.role = model::Role::replica;
  switch (pg().process) {
    case PgProcess::stopped: m.state = model::PgState::stopped; break;
    case PgProcess::starting: m.state = model::PgState::starting; break;
    case PgProcess::running: m.state = model::PgState::running; break;
    case PgProcess::stopping: m.state = model::PgState::stopping; break;
  }
  if (tenure.crashed && stopped()) m.state = model::PgState::crashed;
  // Its roles are not there yet: nobody can clone from it, no client can log in.
  if (owner() && !in_standby_term() && users_missing() && m.state == model::PgState::running) {
    m.state = model::PgState::bootstrap_starting;
  }
  if (under_way<InitDb>()) m.state = self.custom_bootstrap ? model::PgState::custom_bootstrap : model::PgState::initdb;
  if (self.custom_bootstrap && !pg().bootstrap_failed.empty()) m.state = model::PgState::custom_bootstrap_failed;
  if (under_way<Clone>()) m.state = model::PgState::creating_replica;
  if (pg().data == model::DataDir::empty) m.role = model::Role::uninitialized;
  if (running()) {
    m.timeline = pg().answers->timeline;
    m.pending_restart = !pg().answers->pending_restart.empty();
    m.pending_restart_reason = pg().answers->pending_restart;
    if (!pg().answers->in_recovery) {
      m.role = owner() ? model::Role::primary : model::Role::demoted;
      m.xlog_location = pg().answers->flush_lsn;
      if (owner() && pg().loaded && !pg().loaded->gate_closed) m.ready_term = newest_term;
      m.checkpoint_after_promote_pending = owner() && !tenure.checkpoint_done;
    } else {
      if (tenure.promote_given && owner()) m.role = model::Role::promoted;
      if (pg().answers->wal_exhausted) {
        m.xlog_location = pg().answers->flush_lsn;
        m.receive_lsn = pg().answers->flush_lsn;
      }
      m.replay_lsn = pg().answers->replay_lsn;
      m.logical_slots = declared_logical_slots(slots_input(false));
      m.replication_state = model::replication_state(pg());
    }
  }
  if (in_standby_term() && leader_name() == self.name) {
    m.role = model::Role::standby_leader;
    if (pg().loaded && !pg().loaded->gate_closed) m.ready_term = newest_term;
  } else if (leader_name() == self.name && m.role == model::Role::replica && c().term && c().term->value.cause == "promotion" && !tenure.led) {
    m.role = model::Role::standby_leader;
  }
  if (owner() && serves_unobserved()) {
    m.role = model::Role::primary;
    m.ready_term = newest_term;
  }
  m.pause = config().pause;
  m.grants_lease = config().failure_timeout > Duration{};
  m.crashed_pid = now < crashed_process.reported_until ? crashed_process.pid : 0;
  m.lacks_wal = !rejoining.missing_wal.gone.empty();
  m.etcd_reset = etcd.reset_at.has_value();
  // In strict mode, a former primary that shuts down stays a voter, as it does after a crash. It may have the only other
  // copy of the acknowledged writes, and its successor waits for a standby in either case.
  const bool former_primary = (pg().on_disk.term != 0 || pg().on_disk.gate_closed) && !(running() && pg().answers->in_recovery);
  const bool stays_voter = config().synchronous_mode_strict && former_primary && !pg().novote;
  m.leaving_sync = (orders.shutdown && !stays_voter) || rejoining.leave_sync || !present() || under_way<Clone>() || under_way<Rewind>();
  if (m.leaving_sync && sync_wanted() && runs_patroni(leader_name())) {  // Patroni reads only the tag
    m.tags.nosync = true;
    m.tags.other.erase("nosync");
  }
  return m;
}

// Writes wait for a primary, as far as this member can tell.
bool Core::Impl::primary_changes(const model::Member& me) const {
  if (!c().leader || !c().term || me.term != current_term() || etcd_doubted()) return false;
  const auto leader = c().members.find(leader_name());
  if (leader == c().members.end() || !leader->second.value.runs_pgdba()) return false;
  if (owner()) return me.ready_term < me.term;
  return leader->second.value.ready_term < me.term || (running() && me.replication_state != "streaming" && !follows_archive());
}

// Each write to etcd holds up the next one, and all who watch. So while the primary changes, the steps that only people read
// are left out of the member key. The term is among them, for `pgdba/term` says the same then.
bool Core::Impl::has_news(const model::Member& me) {
  const auto shape = [](model::Member x) {  // without what changes all the time
    x.xlog_location = x.replay_lsn = x.receive_lsn = std::nullopt;
    return x;
  };
  const auto acted_on = [&](const model::Member& whole) {
    model::Member x = shape(whole);
    if (x.role == model::Role::primary) return x;
    if (x.role == model::Role::promoted) x.role = model::Role::replica;
    if (x.state != model::PgState::running) x.state = model::PgState::stopped;
    x.term = 0;
    x.timeline = {};
    x.replication_state.clear();
    return x;
  };
  if (shape(me) == shape(member_key.value)) {
    member_key.outdated_at.reset();
    return false;
  }
  if (!member_key.outdated_at) member_key.outdated_at = now;
  const BootTime latest = *member_key.outdated_at + waits::kMemberKeyLags;
  if (orders.shutdown) return true;  // an agent that ends has no later chance
  if (!primary_changes(me) || !(acted_on(me) == acted_on(member_key.value)) || now >= latest) return true;
  wake(latest);
  return false;
}

void Core::Impl::keep_member_key() {
  if (lease.id() == 0) return;
  const model::Member m = member_record();

  bool lease_changed = member_key.lease != lease.id();
  auto own = c().members.find(self.name);
  // Gone, or overwritten by an older write of ours that landed late.
  bool missing = c().revision >= given.seen_at_least && (own == c().members.end() || (member_key.mod != 0 && own->second.mod > member_key.mod));
  bool shape_changed = has_news(m);
  bool due = now >= member_key.written_at + b.publish_every && !(m == member_key.value) && !member_key.outdated_at;
  // While nobody leads, and after a reset of etcd, what is said here must be known to be new.
  // Also when somebody else has seen etcd replaced, and waits for the word of all.
  const bool asked = own != c().members.end() && std::ranges::any_of(c().members, [&](const auto& other) {
                       return other.second.value.etcd_reset && other.second.mod > own->second.mod;
                     });
  bool word = now >= member_key.written_at + waits::kRetry && (etcd.reset_at || !c().leader || asked);
  if (!lease_changed && !missing && !shape_changed && !due && !word && !member_key.lost) return;
  if (!lane_idle(Lane::dcs)) return;
  if ((missing || member_key.lost) && now < member_key.written_at + waits::kRetrySoon && !lease_changed && !shape_changed) return;
  emit(Txn{{}, {Write{Key{KeyKind::member, self.name}, m, lease.id()}}, {}}, "member key", TxnFor::member);
  member_key.value = m;
  member_key.lease = lease.id();
  member_key.written_at = now;
  member_key.outdated_at.reset();
}

}  // namespace pgdba::ha
