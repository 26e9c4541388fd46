// The local lane of Shell: files, PostgreSQL, and the jobs that replace a data directory.
#include <algorithm>

#include "world.h"

namespace pgdba::sim {

using Outcome = ha::Completion::Outcome;

namespace {

template <class... F>
struct Overloaded : F... {
  using F::operator()...;
};

constexpr ha::Lane kLocal = ha::Lane::local;

}  // namespace

void Shell::local_simple(uint64_t turn, Duration needed, std::function<bool()> effect) {
  run(needed, [this, turn, effect = std::move(effect)] {
    if (lanes_[static_cast<size_t>(kLocal)].turn != turn || !lanes_[static_cast<size_t>(kLocal)].busy) return;
    bool done = !node_.disk_refuses && effect();
    finish(kLocal, turn, done ? Outcome::done : Outcome::failed);
  });
}

// What only writes files.
std::optional<Shell::Change> Shell::change_of_files(const ha::Body& body, Duration disk) {
  DataDirectory& dir = node_.pg.dir;
  using Some = std::optional<Change>;
  return std::visit(
      Overloaded{
          [&](const ha::WriteFreezeRecord& a) -> Some {
            return Change{disk, [this, record = a.record] {
                            node_.freeze_record = record;
                            return true;
                          }};
          },
          [&](const ha::ClearFreezeRecord&) -> Some {
            return Change{disk, [this] {
                            node_.freeze_record.reset();
                            return true;
                          }};
          },
          [&](const ha::RecordTimeline& a) -> Some {
            return Change{disk, [&dir, number = a.timeline, nonce = a.nonce, found = view_.pg.newcomer.unclaimed] {
                            if (dir.kind != model::DataDir::present) return false;
                            dir.no_roles = dir.no_roles || found;
                            dir.nonces[number] = nonce;
                            return true;
                          }};
          },
          [&](const ha::SkipTimelines& a) -> Some {
            return Change{disk, [&dir, taken = a.taken] {
                            if (dir.kind != model::DataDir::present) return false;
                            for (const uint32_t number : taken) {
                              if (dir.known_timelines.insert(number).second) dir.history_stubs.insert(number);
                            }
                            return true;
                          }};
          },
          [&](const ha::DiscardTimelines& a) -> Some {
            return Change{disk, [&dir, unused = a.unused] {
                            for (const uint32_t number : unused) {
                              dir.empty_timelines.erase(number);
                              dir.known_timelines.erase(number);
                            }
                            return dir.kind == model::DataDir::present;
                          }};
          },
          [&](const ha::MarkNovote&) -> Some {
            return Change{disk, [&dir] {
                            dir.novote = true;
                            dir.fresh_copy = false;
                            return true;
                          }};
          },
          [&](const ha::ClearNovote&) -> Some {
            return Change{disk, [&dir] {
                            dir.novote = dir.fresh_copy = false;
                            return true;
                          }};
          },
          [](const auto&) -> Some { return std::nullopt; },
      },
      body);
}

// What PostgreSQL or its programs do at once.
std::optional<Shell::Change> Shell::change_by_server(const ha::Body& body, Duration disk) {
  Postgres& pg = node_.pg;
  using Some = std::optional<Change>;
  return std::visit(
      Overloaded{
          [&](const ha::ApplyConfig& a) -> Some {
            return Change{disk * 2, [&pg, config = a.config] {
                            if (pg.dir.kind == model::DataDir::empty) return false;
                            pg.dir.on_disk = config;
                            pg.reload();
                            return true;
                          }};
          },
          [&](const ha::MeasureWal&) -> Some {
            return Change{disk * 2, [&pg] {
                            if (pg.postmaster()) return false;
                            pg.measure_wal();
                            return true;
                          }};
          },
          [&](const ha::AttendPg&) -> Some {
            return Change{disk, [this, &pg] {
                            if (!pg.postmaster()) return false;
                            node_.start_guardian();
                            node_.watched = true;
                            return true;
                          }};
          },
          [&](const ha::CreateUsers&) -> Some { return Change{disk * 4, [this] { return create_users(); }}; },
          [&](const ha::EnsurePoolerAuth&) -> Some {
            return Change{disk * 4, [&pg] {
                            if (!pg.is_primary() || !pg.answers()) return false;
                            pg.append(Record::Kind::other);
                            pg.dir.pooler_auth = true;
                            return true;
                          }};
          },
          [&](const ha::WriteWal&) -> Some {
            return Change{std::min<Duration>(disk + pg.disk_hangs_for(), 5s), [&pg] {
                            if (!pg.is_primary() || !pg.answers() || pg.disk_hangs_for() > 0s) return false;
                            pg.append(Record::Kind::other);
                            return true;
                          }};
          },
          [&](const ha::EndWalsender& a) -> Some {
            return Change{2ms, [&pg, pid = a.pid] {
                            pg.end_walsender(pid);
                            return true;
                          }};
          },
          [&](const ha::SyncSlots& a) -> Some { return Change{2ms, [&pg, a] { return pg.sync_slots(a); }}; },
          [](const auto&) -> Some { return std::nullopt; },
      },
      body);
}

void Shell::local_action(uint64_t turn, const ha::Action& action) {
  const Duration disk = draw_skewed(world_.random, 300us, world_.plan.disk * 3);
  std::optional<Change> change = change_of_files(action.body, disk + node_.pg.disk_hangs_for());
  if (!change) change = change_by_server(action.body, disk);
  if (change) return local_simple(turn, change->needed, std::move(change->effect));
  std::visit(
      Overloaded{
          [&](const ha::StartPg& a) { start_pg(turn, a.as_primary); },
          [&](const ha::StopPg& a) { stop_after_script(turn, a); },
          [&](const ha::Promote& a) { promote(turn, a, 500); },
          [&](const ha::InitDb&) { init_db(turn); },
          [&](const ha::FinishRecovery&) { finish_recovery(turn); },
          [&](const ha::Clone& a) { clone(turn, a); },
          [&](const ha::Rewind& a) { rewind(turn, a); },
          [&](const ha::ProbeSync&) { probe_sync(turn); },
          [&](const ha::CopySlots& a) { copy_slots(turn, a); },
          [&](const auto&) { finish(kLocal, turn, Outcome::failed); },
      },
      action.body);
}

void Shell::probe_sync(uint64_t turn) {
  Postgres& pg = node_.pg;
  if (!pg.answers()) return finish(kLocal, turn, Outcome::failed);
  server_life_ = pg.server.life();
  pg.probe_sync([this, turn](bool waits) {
    node_.agent.run(life_, [this, turn, waits] { finish(kLocal, turn, Outcome::done, [waits](ha::Completion& c) { c.succeeded = waits; }); });
  });
}

void Shell::start_pg(uint64_t turn, bool as_primary) {
  local_simple(turn, draw(world_.random, 5ms, 40ms), [this, as_primary] {
    Postgres& pg = node_.pg;
    if (pg.dir.kind != model::DataDir::present || !pg.all_dead()) return false;
    node_.start_guardian();
    node_.started_elsewhere = false;
    node_.watched = true;
    if (as_primary) pg.dir.pristine = pg.dir.backup = false;
    pg.dir.standby_signal = !as_primary;
    for (const uint32_t number : pg.dir.history_stubs) pg.dir.known_timelines.erase(number);
    pg.dir.history_stubs.clear();
    pg.start();
    return true;
  });
}

void Shell::stop_pg(uint64_t turn, const ha::StopPg& stop) {
  auto ended = [this, turn] { node_.agent.run(life_, [this, turn] { finish(kLocal, turn, Outcome::done); }); };
  if (node_.pg.all_dead()) {
    node_.put_standby_signal();
    ended();
    return;
  }
  node_.pg.told_to_stop = true;
  auto at_rest = [this, ended] {
    node_.put_standby_signal();
    ended();
  };
  if (stop.mode == ha::StopPg::Mode::immediate) {
    run(draw(world_.random, 50us, 500us), [this, at_rest] { node_.end_postgres(at_rest); });
    return;
  }
  node_.pg.stop_fast(at_rest);
  run(stop.budget, [this, turn, at_rest] {
    LaneState& local = lanes_[static_cast<size_t>(kLocal)];
    if (local.turn == turn && local.busy) node_.end_postgres(at_rest);
  });
}

// No SQL makes a copy of a logical slot: the server stops for it, and stays stopped.
void Shell::copy_slots(uint64_t turn, const ha::CopySlots& copy) {
  const int from = world_.find(copy.from);
  if (!node_.pg.answers() || from < 0 || !world_.network.both_ways(node_.index, from)) return finish(kLocal, turn, Outcome::failed);
  node_.pg.told_to_stop = true;
  run(20s, [this, turn] { finish(kLocal, turn, Outcome::failed); });  // the server may be killed meanwhile
  node_.pg.stop_fast([this, turn, from, names = copy.names] {
    node_.agent.run(life_, [this, turn, from, names] {
      local_simple(turn, draw_skewed(world_.random, 20ms, 500ms), [this, from, names] {
        const Postgres& source = world_.node(from).pg;
        if (!node_.pg.all_dead() || !source.is_primary() || !world_.network.both_ways(node_.index, from)) return false;
        node_.pg.take_slots(names, source);
        return true;
      });
    });
  });
}

void Shell::promote(uint64_t turn, const ha::Promote& a, int tries) {
  Postgres& pg = node_.pg;
  if (pg.answers() && pg.loaded() != a.loaded) {
    run(4ms, [this, turn, a, tries] {
      if (lanes_[static_cast<size_t>(kLocal)].turn != turn || !lanes_[static_cast<size_t>(kLocal)].busy) return;
      if (tries == 0) return finish(kLocal, turn, Outcome::failed);
      promote(turn, a, tries - 1);
    });
    return;
  }
  if (a.timeline != 0 && !pg.dir.known_timelines.empty() && *pg.dir.known_timelines.rbegin() >= a.timeline) {
    return finish(kLocal, turn, Outcome::failed);
  }
  server_life_ = promoted_life_ = pg.server.life();
  pg.dir.pristine = false;
  if (world_.options.rules.y6_sessions_of_standby) pg.end_sessions_that_would_not_wait();
  pg.promote([this, turn](bool done) { node_.agent.run(life_, [this, turn, done] { finish(kLocal, turn, done ? Outcome::done : Outcome::failed); }); });
}

void Shell::clone(uint64_t turn, const ha::Clone& clone) {
  if (clone.conn_url.empty()) return restore_backup(turn);
  Postgres& pg = node_.pg;
  int from = world_.find_source(clone.from, clone.conn_url);
  if (!pg.all_dead() || from < 0 || from == node_.index) {
    local_simple(turn, 5ms, [] { return false; });
    return;
  }
  if (pg.dir.kind == model::DataDir::present) world_.checkers.on_replace(node_.index, from);
  pg.dir = {};
  pg.dir.kind = model::DataDir::unusable;
  pg.dir.why = "clone has not finished";
  pg.dir.novote = true;
  Postgres& source = world_.node(from).pg;
  if (!source.answers() || source.dir.no_roles || !world_.network.both_ways(node_.index, from)) {
    local_simple(turn, 300ms, [] { return false; });
    return;
  }
  job_ = Job::clone;
  // With the rule on the connection of a base backup bears a name of its own, which no setting lists.
  bool own_name = !world_.options.rules.w9_no_clone_of_voter;
  clone_connection_ = source.open_clone(node_.index, own_name ? node_.name : "pgdba_clone_" + node_.name);
  uint64_t source_life = source.server.life();
  size_t checkpoint = source.dir.checkpoint;
  local_simple(turn, draw_skewed(world_.random, 150ms, world_.plan.slow_exhaust_max * 2), [this, from, source_life, checkpoint] {
    Postgres& up = world_.node(from).pg;
    bool alive = clone_connection_ && clone_connection_->up_open;
    break_job();
    if (!alive || up.server.life() != source_life || !up.answers() || !world_.network.both_ways(node_.index, from) ||
        world_.random.chance(world_.plan.job_failure)) {
      return false;
    }
    DataDirectory& dir = node_.pg.dir;
    dir.kind = model::DataDir::present;
    dir.fresh_copy = true;
    dir.why.clear();
    dir.system_id = up.dir.system_id;
    dir.standby_signal = true;
    dir.nonces = up.dir.nonces;
    dir.known_timelines = up.dir.known_timelines;
    dir.empty_timelines.clear();
    dir.pooler_auth = up.dir.pooler_auth;
    dir.wal = up.dir.wal;
    if (!up.exhausted() && !up.is_primary()) dir.wal.resize(std::max<size_t>(1, up.replayed()));
    dir.checkpoint = std::min(checkpoint, dir.wal.size() - 1);
    dir.oldest = dir.checkpoint;
    dir.control = model::ControlState::in_archive_recovery;
    node_.pg.log_replaced();
    return true;
  });
}

void Shell::rewind(uint64_t turn, const ha::Rewind& rewind) {
  Postgres& pg = node_.pg;
  int from = world_.find_source(rewind.from, rewind.conn_url);
  if (pg.dir.kind != model::DataDir::present || !pg.all_dead() || from < 0 || from == node_.index ||
      !world_.node(from).pg.answers() || !world_.network.both_ways(node_.index, from)) {
    local_simple(turn, 200ms, [] { return false; });
    return;
  }
  job_ = Job::rewind;
  world_.checkers.on_replace(node_.index, from);
  pg.dir.kind = model::DataDir::unusable;
  pg.dir.why = "rewind has not finished";
  uint64_t source_life = world_.node(from).pg.server.life();
  local_simple(turn, draw_skewed(world_.random, 60ms, 900ms), [this, from, source_life] {
    Postgres& up = world_.node(from).pg;
    DataDirectory& dir = node_.pg.dir;
    job_ = Job::none;
    if (up.server.life() != source_life || !world_.network.both_ways(node_.index, from) || world_.random.chance(world_.plan.job_failure)) {
      return false;  // unusable
    }
    dir.kind = model::DataDir::present;
    dir.novote = dir.fresh_copy = true;
    dir.why.clear();
    size_t same = common_prefix(dir.wal, up.dir.wal);
    // "no rewind required": judged by timeline numbers.
    if (up.timeline() == node_.pg.timeline() || same == dir.wal.size()) return true;
    dir.wal = up.dir.wal;
    if (!up.exhausted() && !up.is_primary()) dir.wal.resize(std::max<size_t>(same, up.replayed()));
    dir.checkpoint = same == 0 ? 0 : std::min(same - 1, dir.wal.size() - 1);
    dir.oldest = std::min(up.dir.oldest, dir.wal.size() - 1);
    dir.standby_signal = true;
    dir.nonces = up.dir.nonces;
    if (from >= world_.plan.members) dir.known_timelines.clear();
    dir.empty_timelines.clear();
    dir.known_timelines.insert(up.dir.known_timelines.begin(), up.dir.known_timelines.end());
    dir.control = model::ControlState::in_archive_recovery;
    node_.pg.log_replaced();
    world_.note("{}: rewound to {}", node_.name, format_lsn(node_.pg.end()));
    return true;
  });
}

void Shell::break_job() {
  job_ = Job::none;
  if (clone_connection_) {
    if (clone_connection_->up_open) world_.node(clone_connection_->up).pg.close(clone_connection_);
    clone_connection_.reset();
  }
}

void Shell::interrupted() { break_job(); }

void Shell::fail_job() {
  if (job_ != Job::none) overtake("the job was killed");
}

}  // namespace pgdba::sim
