#include "postgres.h"

#include <algorithm>

#include <fmt/ranges.h>

#include "world.h"

namespace pgdba::sim {

Postgres::Postgres(World& world, int member) : sessions(world, member), world_(world), member_(member) {}

void Postgres::run(Duration delay, std::function<void()> fn) {
  world_.events.after(delay, [this, life = server.life(), fn = std::move(fn)]() mutable { server.run(life, std::move(fn)); });
}

Lsn Postgres::end() const { return dir.wal.empty() ? Lsn{} : world_.records[dir.wal.back()].end; }

uint32_t Postgres::timeline() const { return dir.wal.empty() ? 0 : world_.records[dir.wal.back()].timeline; }

bool Postgres::answers() const {
  return server.runs() && postmaster_ && (phase_ == Phase::primary || phase_ == Phase::recovery || phase_ == Phase::promoting);
}

// ---- life ---------------------------------------------------------------------------------------------------------

void Postgres::start() {
  server.be_born();
  postmaster_ = true;
  ++incarnation_;
  started_ = WallTime(std::chrono::duration_cast<std::chrono::microseconds>(world_.events.now()));
  exit_unexpected = false;
  exit_after_panic = false;
  told_to_stop = false;
  if (measured_ && dir.on_disk.upstream == model::PgConfig::Upstream::member) dir.incomplete_after.reset();  // the agent hides it
  measured_ = false;
  dying_at_.reset();
  killed_ = false;
  loaded_ = dir.on_disk;
  obeyed_ = loaded_;
  was_primary_ = sessions_ended_ = false;
  phase_ = Phase::starting;
  recovery_.exhausted = false;
  recovery_.outgrown = false;
  recovery_.target = dir.wal.empty() ? 0 : timeline();
  while (dir.empty_timelines.contains(recovery_.target + 1)) ++recovery_.target;
  recovery_.frozen_nonce.clear();
  released_ = {};
  checkpointer_busy_until_ = {};  // a new process
  sync_defined_ = !world_.plan.old_minor && loaded_.sync_names.kind != model::SyncNames::Kind::none;
  if (world_.plan.old_minor) run(draw_skewed(world_.random, 1ms, 500ms), [this] { take_sync_flag(); });
  if (world_.plan.focus == "y6" && dir.standby_signal) busy_checkpointer(5s);
  world_.note("{}: postgres starts as {}", world_.name(member_), dir.standby_signal ? "standby" : "PRIMARY");
  bool standby = dir.standby_signal;
  run(draw_skewed(world_.random, 20ms, 600ms), [this, standby] {
    if (standby) {
      enter_recovery();
    } else {
      become_primary();
    }
  });
}

void Postgres::enter_recovery() {
  phase_ = Phase::recovery;
  obeyed_ = loaded_;  // a reload during the start has reached the startup process, too
  dir.control = model::ControlState::in_archive_recovery;
  recovery_.replayed = std::min(dir.checkpoint + 1, dir.wal.size());
  Duration needed = world_.random.chance(world_.plan.slow_exhaust) ? draw_skewed(world_.random, 50ms, world_.plan.slow_exhaust_max)
                                                                  : draw(world_.random, 2ms, 40ms);
  run(needed, [this] {
    recovery_.exhausted = true;
    recovery_.replayed = dir.wal.size();
    world_.pg_event(member_);
    prove_freeze();
    schedule_connect();
  });
  world_.pg_event(member_);
}

void Postgres::become_primary() {
  was_primary_ = true;
  phase_ = Phase::primary;
  dir.control = model::ControlState::in_production;
  recovery_.exhausted = true;
  visible_base_ = dir.wal.size();
  recovery_.replayed = dir.wal.size();
  recover_xids();
  const bool crashed = world_.records[dir.wal.back()].kind != Record::Kind::shutdown;
  world_.records[append(Record::Kind::checkpoint)].ends_crash_recovery = crashed;
  dir.checkpoint = dir.wal.size() - 1;
  run_background_worker();
  world_.note("{}: postgres is PRIMARY on timeline {}, term {}, {}", world_.name(member_), timeline(), loaded_.term,
              loaded_.gate_closed ? "gate closed" : "GATE OPEN");
  world_.checkers.on_primary(member_);
  world_.pg_event(member_);
}

void Postgres::drop_clients() {
  std::vector<Waiter> waiters = std::move(waiters_);
  waiters_.clear();
  for (Waiter& waiter : waiters) waiter.reply(WriteResult::unknown);
}

void Postgres::postmaster_gone() {
  postmaster_ = false;
  sessions.end(SessionEnd::orphaned);
  close_all();
  if (!told_to_stop) exit_unexpected = true;
  world_.pg_event(member_);
}

void Postgres::kill_postmaster() {
  if (!postmaster_) return;
  world_.note("{}: the postmaster is killed", world_.name(member_));
  postmaster_gone();
  drop_clients();  // waiting backends notice the postmaster's death and leave without a word
  if (phase_ != Phase::primary) server_ended();
}

void Postgres::kill_rest(std::function<void()> done) {
  if (!server.alive()) {
    done();
    return;
  }
  if (!dying_at_) {
    bool slow = world_.random.chance(world_.plan.slow_kill);
    Duration needed = slow ? draw_skewed(world_.random, 20ms, world_.plan.slow_kill_max) : draw_skewed(world_.random, 500us, 15ms);
    dying_at_ = world_.events.now() + std::max(needed, disk_hangs_for());  // nobody can kill who waits for a disk
  }
  if (postmaster_) {
    postmaster_gone();
    drop_clients();
  }
  // SIGKILL ends stopped processes, too: not through `server`.
  world_.events.at(*dying_at_, [this, life = server.life(), done = std::move(done)] {
    if (server.life() == life) server_ended();
    done();
  });
}

void Postgres::kill_all(std::function<void()> done) {
  killed_ = true;
  kill_rest(std::move(done));
}

void Postgres::vanish() {
  if (!server.alive()) return;
  sessions.end(SessionEnd::vanished);
  told_to_stop = true;
  postmaster_ = false;
  server_ended();
  exit_unexpected = false;
}

void Postgres::server_ended() {
  close_all();
  sessions.end(SessionEnd::killed);
  drop_clients();
  postmaster_ = false;
  phase_ = Phase::stopped;
  recovery_.exhausted = false;
  recovery_.connecting = false;
  statements_ = wait_for_disk_ = 0;
  server.die();
  world_.pg_event(member_);
}

void Postgres::crash_backend() {
  if (!postmaster_ || phase_ == Phase::starting) return;
  sessions.end(SessionEnd::crash);
  if (world_.options.rules.h3_agent_restarts) {
    postmaster_gone();
    server_ended();
    return;
  }
  // restart_after_crash: the postmaster begins again by itself, with the configuration that it has.
  close_all();
  drop_clients();
  bool standby = phase_ != Phase::primary;
  phase_ = Phase::starting;
  run(draw_skewed(world_.random, 20ms, 400ms), [this, standby] {
    if (standby) {
      enter_recovery();
    } else {
      become_primary();
    }
  });
}

void Postgres::stop_fast(std::function<void()> done) {
  if (!postmaster_) {
    kill_rest(std::move(done));
    return;
  }
  if (phase_ == Phase::stopping) return;  // once more; whoever asks hears of the end as everybody does
  sessions.end(SessionEnd::shutdown);
  if (phase_ == Phase::starting || phase_ == Phase::recovery || phase_ == Phase::promoting) {
    phase_ = Phase::stopping;
    close_receiver();
    run(draw_skewed(world_.random, 5ms, 100ms), [this, done = std::move(done)] {
      if (!postmaster_) return;
      if (dir.control == model::ControlState::in_archive_recovery) dir.control = model::ControlState::shut_down_in_recovery;
      dir.checkpoint = std::min(recovery_.replayed, dir.wal.size() - 1);
      postmaster_gone();
      server_ended();
      done();
    });
    return;
  }
  phase_ = Phase::stopping;
  dir.control = model::ControlState::shutting_down;
  drop_clients();
  run(draw_skewed(world_.random, 5ms, 150ms), [this, done = std::move(done)] {
    if (!postmaster_) return;
    append(Record::Kind::shutdown);
    dir.control = model::ControlState::shut_down;
    dir.checkpoint = dir.wal.size() - 1;
    world_.pg_event(member_);
    finish_stop(done, 0);
  });
}

void Postgres::finish_stop(std::function<void()> done, int tries) {
  // The walsenders want every standby that is connected to have everything.
  bool behind = std::any_of(senders_.begin(), senders_.end(),
                            [this](const auto& c) { return c->up_open && !c->is_clone && c->flushed < end(); });
  if (behind && tries < 500) {
    run(10ms, [this, done = std::move(done), tries] { finish_stop(done, tries + 1); });
    return;
  }
  const Duration archives = dir.control == model::ControlState::shut_down ? world_.plan.archives_at_stop : Duration{};
  run(draw_skewed(world_.random, 1ms, 100ms) + archives, [this, done = std::move(done)] {
    if (!postmaster_) return;
    postmaster_gone();
    server_ended();
    done();
  });
}

void Postgres::promote(std::function<void(bool)> done) {
  if (!answers() || phase_ != Phase::recovery || recovery_.outgrown || world_.random.chance(world_.plan.job_failure * 0.2)) {
    done(false);
    return;
  }
  phase_ = Phase::promoting;
  close_receiver();
  Duration needed = draw_skewed(world_.random, 10ms, 300ms);
  const uint32_t next = next_timeline();
  // The history file is written before the first record. The model of Patroni does not handle a failure in between.
  run(needed * 4 / 5, [this, next] {
    if (phase_ != Phase::promoting || loaded_.term == 0 || member_ >= world_.plan.members) return;
    dir.empty_timelines[next] = end();
    dir.known_timelines.insert(next);
  });
  run(needed, [this, next, done = std::move(done)] {
    if (phase_ != Phase::promoting) {
      done(false);
      return;
    }
    visible_base_ = dir.wal.size();
    recovery_.replayed = dir.wal.size();
    begin_timeline(next);
    dir.standby_signal = false;
    dir.control = model::ControlState::in_production;
    phase_ = Phase::primary;
    was_primary_ = true;
    recovery_.exhausted = true;
    recover_xids();
    run_background_worker();
    world_.note("{}: PROMOTED to timeline {}, term {}, at {}", world_.name(member_), timeline(), loaded_.term, format_lsn(end()));
    world_.checkers.on_primary(member_);
    sessions.promoted();
    pump();
    world_.pg_event(member_);
    done(true);
  });
}

void Postgres::checkpoint(std::function<void()> done) {
  Duration needed = draw_skewed(world_.random, 5ms, 400ms);
  busy_checkpointer(needed);
  run(needed, [this, done = std::move(done)] {
    if (phase_ == Phase::primary) {
      append(Record::Kind::checkpoint);
      dir.checkpoint = dir.wal.size() - 1;
    } else {
      dir.checkpoint = std::min(recovery_.replayed, dir.wal.size() - 1);
    }
    done();
  });
}

void Postgres::lose_tail(size_t count) {
  if (dir.wal.size() <= count + 1) return;
  size_t left = dir.wal.size() - count;
  dir.wal.resize(left);
  dir.checkpoint = std::min(dir.checkpoint, left - 1);
  log_replaced();
}

void Postgres::log_replaced() {
  dir.timeline_starts.clear();
  uint32_t last = 0;
  Lsn before;
  for (size_t i = 0; i < dir.wal.size(); ++i) {
    const Record& record = world_.records[dir.wal[i]];
    if (record.timeline != last) {
      last = record.timeline;
      dir.timeline_starts[last] = before;
      dir.known_timelines.insert(last);
    }
    before = record.end;
  }
  if (dir.timeline_starts.contains(1)) dir.timeline_starts[1] = Lsn{};
  dir.oldest = std::min(dir.oldest, dir.wal.empty() ? 0 : dir.wal.size() - 1);
  measured_ = false;
}

// ---- configuration and the startup process ------------------------------------------------------------------------

void Postgres::reload() {
  if (!postmaster_) return;
  run(draw_skewed(world_.random, 500us, 15ms), [this] {
    if (postmaster_) take_reload();
  });
}

void Postgres::take_reload() {
  bool other_term = loaded_.term != dir.on_disk.term;
  loaded_ = dir.on_disk;
  if (!loaded_.gate_closed) sessions_ended_ = false;
  if (other_term && phase_ == Phase::primary) world_.checkers.on_primary(member_);
  world_.xid_checker.check(member_);
  auto delay = [this] {
    return world_.random.chance(world_.plan.slow_reload) ? draw_skewed(world_.random, 5ms, world_.plan.slow_reload_max)
                                                        : draw(world_.random, 100us, 5ms);
  };
  for (const auto& connection : senders_) {
    // The postmaster signals its children one after the other, and each reads the files when it gets to it.
    run(draw(world_.random, 0us, 500us), [this, connection] {
      if (!connection->signalled_at) connection->signalled_at = end();
    });
    run(500us + delay(), [this, connection] {
      if (!connection->up_open) return;
      connection->signalled_at.reset();
      connection->names = loaded_.sync_names;
      release(*connection);
    });
  }
  run(std::max(delay(), checkpointer_busy_until_ - world_.events.now()), [this] { take_sync_flag(); });
  bool same = obeyed_.upstream == loaded_.upstream && obeyed_.upstream_member == loaded_.upstream_member && obeyed_.upstream_conn_url == loaded_.upstream_conn_url &&
              obeyed_.freeze_nonce == loaded_.freeze_nonce;
  if (phase_ == Phase::recovery && !same) {
    Duration late = world_.random.chance(world_.plan.slow_obey) ? draw_skewed(world_.random, 20ms, world_.plan.slow_obey_max)
                                                                : draw_skewed(world_.random, 1ms, 40ms);
    // A frozen configuration cancels the queries that block replay.
    if (loaded_.upstream == model::PgConfig::Upstream::frozen) {
      recovery_.replay_blocked_until = std::min(recovery_.replay_blocked_until, world_.events.now() + late);
    }
    run(std::max(late, recovery_.replay_blocked_until - world_.events.now()), [this] { obey(); });
  }
  world_.pg_event(member_);
}

void Postgres::take_sync_flag() {
  if (world_.events.now() < checkpointer_busy_until_) {
    run(checkpointer_busy_until_ - world_.events.now(), [this] { take_sync_flag(); });
    return;
  }
  sync_defined_ = loaded_.sync_names.kind != model::SyncNames::Kind::none;
  if (!sync_defined_) {
    std::vector<Waiter> waiters = std::move(waiters_);
    waiters_.clear();
    for (Waiter& waiter : waiters) {
      acknowledge(waiter.record);
      waiter.reply(WriteResult::ok);
    }
  }
}

void Postgres::obey() {
  if (phase_ != Phase::recovery || recovery_.outgrown) return;
  bool other = obeyed_.upstream != loaded_.upstream || obeyed_.upstream_member != loaded_.upstream_member || obeyed_.upstream_conn_url != loaded_.upstream_conn_url;
  obeyed_ = loaded_;
  recovery_.frozen_nonce.clear();
  if (other) close_receiver();
  if (recovery_.exhausted) {
    prove_freeze();
    schedule_connect();
  }
}

void Postgres::prove_freeze() {
  if (obeyed_.upstream != model::PgConfig::Upstream::frozen || obeyed_.freeze_nonce.empty()) return;
  run(draw_skewed(world_.random, 4ms, 250ms), [this, nonce = obeyed_.freeze_nonce] {
    if (phase_ != Phase::recovery || recovery_.outgrown || obeyed_.freeze_nonce != nonce || receiver_ || !recovery_.exhausted) return;
    if (obeyed_.upstream != model::PgConfig::Upstream::frozen) return;
    recovery_.frozen_nonce = nonce;
    world_.pg_event(member_);
  });
}

void Postgres::block_replay(Duration length) { recovery_.replay_blocked_until = std::max(recovery_.replay_blocked_until, world_.events.now() + length); }

void Postgres::outgrow() {
  if (phase_ != Phase::recovery || !recovery_.exhausted) return;
  advance_replay();
  recovery_.outgrown = true;
  world_.pg_event(member_);
}

void Postgres::busy_checkpointer(Duration length) {
  checkpointer_busy_until_ = std::max(checkpointer_busy_until_, world_.events.now() + length);
}

void Postgres::end_sessions_that_would_not_wait() {
  if (sync_defined_ || loaded_.sync_names.kind == model::SyncNames::Kind::none) return;
  sessions.end(SessionEnd::shutdown);
  sessions_ended_ = true;
}

void Postgres::advance_replay() {
  if (recovery_.exhausted && !recovery_.outgrown && world_.events.now() >= recovery_.replay_blocked_until) recovery_.replayed = dir.wal.size();
}

Lsn Postgres::reported_position() const {
  if (dir.wal.empty()) return {};
  if (recovery_.exhausted || phase_ == Phase::primary || phase_ == Phase::stopping) return end();
  return recovery_.replayed == 0 ? Lsn{} : world_.records[dir.wal[std::min(recovery_.replayed, dir.wal.size()) - 1]].end;
}

void Postgres::forget_exit() {
  exit_unexpected = false;
  exit_after_panic = false;
  incarnation_ = 0;
}

}  // namespace pgdba::sim
