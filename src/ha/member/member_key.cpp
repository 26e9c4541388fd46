#include "ha/member/member_key.h"

#include <algorithm>

#include "ha/etcd/etcd_tracker.h"
#include "ha/lock/leader_lock.h"
#include "ha/member/requests.h"
#include "ha/primary/tenure.h"
#include "ha/replica/wal_source.h"
#include "ha/slots/logical_slots.h"
#include "ha/slots/slot_keeper.h"
#include "ha/waits.h"
#include "model/replication_state.h"

namespace pgdba::ha {

using model::DataDir;
using model::Key;
using model::KeyKind;
using model::PgProcess;
using model::PgState;
using model::Role;

static model::Member without_positions(model::Member member) {
  member.xlog_location = member.replay_lsn = member.receive_lsn = std::nullopt;
  return member;
}

// The fields that others act on during a change of primary. pgdba/term then has the term.
static model::Member essentials(const model::Member& whole) {
  model::Member member = without_positions(whole);
  if (member.role == Role::primary) return member;
  if (member.role == Role::promoted) member.role = Role::replica;
  if (member.state != PgState::running) member.state = PgState::stopped;
  member.term = 0;
  member.timeline = {};
  member.replication_state.clear();
  return member;
}

void MemberKey::completed(const Finished& finished) {
  if (finished.action.purpose != TxnFor::member) return;
  write_failed_ = !finished.succeeded();
  if (finished.succeeded()) revision_ = finished.done.revision;
}

// At the start of a postmaster, a reading can show its incarnation with the previous crash. So every change counts.
void MemberKey::note_crashed_process(const Step& step) {
  const std::pair reading(step.pg().crashed_pid, step.pg().incarnation);
  if (std::exchange(last_reading_, reading) == reading || step.pg().crashed_pid == 0) return;
  crashed_pid_ = step.pg().crashed_pid;
  crash_reported_until_ = step.now + waits::kCrashReported;
}

PgState MemberKey::state_of_server(const Step& step) const {
  if (step.under_way<Clone>()) return PgState::creating_replica;
  if (step.self.custom_bootstrap && !step.pg().bootstrap_failed.empty()) return PgState::custom_bootstrap_failed;
  if (step.under_way<InitDb>()) return step.self.custom_bootstrap ? PgState::custom_bootstrap : PgState::initdb;
  switch (step.pg().process) {
    case PgProcess::stopped: return tenure_.crashed() ? PgState::crashed : PgState::stopped;
    case PgProcess::starting: return PgState::starting;
    case PgProcess::stopping: return PgState::stopping;
    case PgProcess::running: break;
  }
  // Until the roles exist, members cannot clone it and clients cannot log in.
  return lock_.is_owner(step) && !step.in_standby_term() && tenure_.users_missing(step) ? PgState::bootstrap_starting
                                                                                        : PgState::running;
}

void MemberKey::add_role(const Step& step, bool promoting, model::Member& m) const {
  const bool owner = lock_.is_owner(step);
  m.role = step.pg().data == DataDir::empty ? Role::uninitialized : Role::replica;
  if (step.is_primary()) {
    m.role = owner ? Role::primary : Role::demoted;
    if (owner && step.admits_clients()) m.ready_term = step.newest_term();
    m.checkpoint_after_promote_pending = owner && !tenure_.checkpointed_since_promotion();
  } else if (step.running() && promoting && owner) {
    m.role = Role::promoted;
  }
  const bool named = step.leader_name() == step.self.name;
  if (named && step.in_standby_term()) {
    m.role = Role::standby_leader;
    if (step.admits_clients()) m.ready_term = step.newest_term();
  } else if (named && m.role == Role::replica && step.term_began_by("promotion") && !tenure_.has_led()) {
    m.role = Role::standby_leader;
  }
  if (owner && step.serves_unobserved()) {
    m.role = Role::primary;
    m.ready_term = step.newest_term();
  }
}

model::Member MemberKey::current_value(const Step& step, const Progress& progress) const {
  const model::LocalPg& pg = step.pg();
  model::Member m;
  m.conn_url = step.self.conn_url;
  m.api_url = step.self.api_url;
  m.proxy_url = step.self.proxy_url;
  m.version = step.self.version;
  m.pgdba_version = step.self.pgdba_version;
  m.tags = step.self.tags;
  m.scheduled_restart = step.view.scheduled_restart;
  m.term = step.newest_term();
  m.state = state_of_server(step);
  add_role(step, progress.promoting, m);
  if (step.running()) {
    m.timeline = step.answers().timeline;
    m.pending_restart = !step.answers().pending_restart.empty();
    m.pending_restart_reason = step.answers().pending_restart;
  } else if (progress.has_newer_data_than_etcd) {  // D5: an older leader must not resume while this server starts
    m.timeline = pg.timeline_starts.rbegin()->first;
  }
  if (step.is_primary()) m.xlog_location = step.answers().flush_lsn;
  if (step.is_standby()) {
    if (step.answers().wal_exhausted) m.xlog_location = m.receive_lsn = step.answers().flush_lsn;
    m.replay_lsn = step.answers().replay_lsn;
    m.logical_slots = usable_copies(slots_input(step, false));
    m.replication_state = model::replication_state(pg);
  }
  m.pause = step.config().pause;
  m.grants_lease = step.config().failure_timeout > Duration{};
  m.crashed_pid = step.now < crash_reported_until_ ? crashed_pid_ : 0;
  m.lacks_wal = progress.lacks_wal;
  m.restarts_for_slots = progress.restarts_for_slots;
  m.etcd_reset = etcd_.reset_at() || progress.has_newer_data_than_etcd;
  m.lost_timeline = progress.lost_timeline;
  // In strict mode, a former primary that shuts down stays a voter, as it does after a crash. It may have the only
  // other copy of the acknowledged writes, and its successor waits for a standby in either case.
  const bool former_primary = (pg.on_disk.term != 0 || pg.on_disk.gate_closed) && !step.is_standby();
  const bool stays_voter = step.config().synchronous_mode_strict && former_primary && !pg.novote;
  m.leaving_sync =
      (requests_.shutdown() && !stays_voter) || progress.leaves_sync_set || !step.present() || step.copying();
  if (m.leaving_sync && step.sync_wanted() && step.runs_patroni(step.leader_name())) {  // Patroni reads only the tag
    m.tags.nosync = true;
    m.tags.other.erase("nosync");
  }
  return m;
}

bool MemberKey::writes_wait_for_primary(const Step& step, const model::Member& me) const {
  if (!step.keys().leader || !step.keys().term || me.term != step.current_term() || etcd_.doubted(step)) return false;
  const model::Member* leader = step.member(step.leader_name());
  if (leader == nullptr || !leader->runs_pgdba()) return false;
  if (lock_.is_owner(step)) return me.ready_term < me.term;
  return leader->ready_term < me.term ||
         (step.running() && me.replication_state != "streaming" && !follows_archive(step));
}

bool MemberKey::has_urgent_change(Step& step, const model::Member& me) {
  if (without_positions(me) == without_positions(written_)) {
    outdated_at_.reset();
    return false;
  }
  if (!outdated_at_) outdated_at_ = step.now;
  if (requests_.shutdown() || !writes_wait_for_primary(step, me) || !(essentials(me) == essentials(written_)))
    return true;
  return !step.waits_until(*outdated_at_ + waits::kMemberKeyLags);
}

void MemberKey::publish(Step& step, const Progress& progress) {
  if (lock_.id() == 0) return;
  const model::Member me = current_value(step, progress);
  const MemberKeys& members = step.keys().members;
  const auto own = members.find(step.self.name);
  const bool changed = has_urgent_change(step, me) || lease_ != lock_.id();
  // An older write of this member can be applied late.
  const bool missing =
      step.keys_are_current() && (own == members.end() || (revision_ != 0 && own->second.mod > revision_));
  const bool due = step.now >= written_at_ + step.budgets.publish_every && !(me == written_) && !outdated_at_;
  // Without a leader, and after any member has seen a reset of etcd, others need a key that is known to be recent.
  const bool awaited = own != members.end() && std::ranges::any_of(members, [&](const auto& other) {
                         return other.second.value.etcd_reset && other.second.mod > own->second.mod;
                       });
  const bool refresh = step.now >= written_at_ + waits::kRetry && (etcd_.reset_at() || !step.keys().leader || awaited);
  if (!(changed || missing || due || refresh || write_failed_) || !step.actions.idle(Lane::dcs)) return;
  if ((missing || write_failed_) && step.now < written_at_ + waits::kRetrySoon && !changed) return;
  step.emit(Txn{{}, {Write{Key{KeyKind::member, step.self.name}, me, lock_.id()}}, {}}, "member key", TxnFor::member);
  written_ = me;
  lease_ = lock_.id();
  written_at_ = step.now;
  outdated_at_.reset();
}

}  // namespace pgdba::ha
