#include "beginning.h"

#include "world.h"

namespace pgdba::sim {

using Outcome = ha::Completion::Outcome;

void put_backup(Node& node) {
  World& world = node.world;
  world.make_first_data(node.pg);
  DataDirectory& dir = node.pg.dir;
  for (int i = 0; i < 5; ++i) {
    node.pg.append(Record::Kind::other);
    world.checkers.on_acknowledged(dir.wal.back(), node.index);
  }
  dir.control = model::ControlState::in_production;
  dir.backup = dir.to_recover = true;
}

void leave_failed_bootstrap(Node& node) {
  if (!node.bootstrap_failed) return;
  node.world.note("{}: the data of the failed bootstrap is set aside", node.name);
  node.pg.dir = {};
  node.cluster_record.reset();
  node.bootstrap_failed = false;
}

void Shell::init_db(uint64_t turn) {
  DataDirectory& dir = node_.pg.dir;
  if (dir.kind == model::DataDir::present) {
    finish(ha::Lane::local, turn, Outcome::failed);
    return;
  }
  dir = {};
  dir.kind = model::DataDir::unusable;
  dir.why = "initdb has not finished";
  job_ = Job::init;
  local_simple(turn, draw_skewed(world_.random, 200ms, 1500ms), [this] {
    job_ = Job::none;
    if (world_.plan.failing_bootstraps > 0 && world_.random.chance(0.3)) {
      --world_.plan.failing_bootstraps;
      node_.pg.dir = {};
      node_.bootstrap_failed = true;
      return false;
    }
    world_.make_first_data(node_.pg);
    node_.pg.dir.pristine = true;
    node_.pg.dir.standby_signal = true;
    node_.pg.dir.no_users = node_.pg.dir.no_roles = true;
    return true;
  });
}

// A replica method with no_leader. The backup is another member's data as of its last checkpoint.
void Shell::restore_backup(uint64_t turn) {
  DataDirectory backup;
  for (int i = 0; i < world_.plan.members; ++i) {
    const DataDirectory& source = world_.node(i).pg.dir;
    if (source.kind != model::DataDir::present || source.no_roles || source.pristine || source.wal.empty()) continue;
    backup.kind = model::DataDir::present;
    backup.novote = backup.fresh_copy = backup.standby_signal = true;
    backup.control = model::ControlState::in_archive_recovery;
    backup.system_id = source.system_id;
    backup.nonces = source.nonces;
    backup.pooler_auth = source.pooler_auth;
    backup.wal = source.wal;
    backup.oldest = backup.checkpoint = std::min(source.checkpoint, source.wal.size() - 1);
    backup.wal.resize(backup.checkpoint + 1);
  }
  local_simple(turn, draw_skewed(world_.random, 150ms, 1500ms), [this, backup] {
    if (backup.kind != model::DataDir::present) return false;
    node_.pg.dir = backup;
    node_.pg.log_replaced();
    return true;
  });
}

// post_bootstrap runs before the role by which others clone is made.
bool Shell::create_users() {
  Postgres& pg = node_.pg;
  if (!pg.is_primary() || !pg.answers()) return false;
  if (pg.dir.no_users && world_.plan.failing_bootstraps > 0) {
    --world_.plan.failing_bootstraps;
    node_.bootstrap_failed = true;
    return false;
  }
  pg.append(Record::Kind::other);
  pg.dir.no_users = pg.dir.no_roles = false;
  return true;
}

void Shell::finish_recovery(uint64_t turn) {
  local_simple(turn, draw_skewed(world_.random, 200ms, 5s), [this] {
    DataDirectory& dir = node_.pg.dir;
    if (!dir.to_recover || world_.random.chance(world_.plan.job_failure)) return false;
    node_.pg.begin_timeline(node_.pg.next_timeline());
    node_.pg.append(Record::Kind::shutdown);
    node_.pg.log_replaced();
    dir.checkpoint = dir.wal.size() - 1;
    dir.control = model::ControlState::shut_down;
    dir.to_recover = false;
    return true;
  });
}

}  // namespace pgdba::sim
