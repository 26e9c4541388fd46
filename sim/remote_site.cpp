#include "remote_site.h"

#include <algorithm>

#include "world.h"

namespace pgdba::sim {

void draw_remote_site(Plan& plan) {
  static const std::set<std::string_view> kFocuses = {kStandbyFocus, "l6", "c1", "c2", "c3", "c4", "c5", "c6", "c7"};
  Random dice(plan.seed * 0x9E3779B97F4A7C15ULL + 36);
  plan.remote_site = kFocuses.contains(plan.focus) || (plan.focus.empty() && plan.poolers == 0 && dice.below(6) == 0);
  if (!plan.remote_site) return;
  plan.backup_on = -1;
  plan.failing_bootstraps = 0;
  // A restored snapshot would bring back an earlier role with the earlier configuration.
  std::erase_if(plan.faults, [](const Fault& fault) { return fault.kind == Fault::Kind::etcd_restore; });
}

RemoteSite::RemoteSite(World& world) : world_(world), dice_(world.plan.seed * 0x9E3779B97F4A7C15ULL + 37) {
  servers_[0] = std::make_unique<Node>(world, world.network.remote(0), "x", model::Tags{});
  servers_[1] = std::make_unique<Node>(world, world.network.remote(1), "y", model::Tags{});
}

void RemoteSite::start() {
  resumes_at_ = draw(dice_, 1s, 8s);
  if (world_.plan.fresh) {
    world_.make_first_data(primary());
    primary().start();
    phase_ = Phase::remote_primary;
  }
  tick();
}

Node& RemoteSite::server(int place) const {
  return *servers_.at(static_cast<size_t>(place - world_.network.remote(0)));
}

int RemoteSite::find(const std::string& conn_url) const {
  for (const auto& each : servers_) {
    if (world_.conn_url(each->index) == conn_url) return each->index;
  }
  return -1;
}

void RemoteSite::configure(model::DynamicConfig& config) const {
  config.site = link_;
  config.site.superseded = phase_ == Phase::superseded;
  config.standby_cluster.reset();
  config.slots.clear();
  if (phase_ == Phase::local_primary || phase_ == Phase::split || phase_ == Phase::superseded ||
      phase_ == Phase::promoting)
    return;
  config.standby_cluster.emplace().conn_urls = {world_.conn_url(servers_[0]->index),
                                                world_.conn_url(servers_[1]->index)};
}

void RemoteSite::enter(Phase phase, Duration longest_pause) {
  static constexpr std::string_view kNames[] = {"local primary", "demoting",       "demoted",  "split",    "superseded",
                                                "unsaved",       "remote primary", "draining", "promoting"};
  world_.note("sites: {}", kNames[static_cast<size_t>(phase)]);
  phase_ = phase;
  if (phase == Phase::promoting) hide_promotion_from_pooler();
  resumes_at_ = world_.events.now() + draw(dice_, longest_pause / 4, longest_pause);
  model::DynamicConfig config = world_.etcd.state().config->value;
  configure(config);
  if (config != world_.etcd.state().config->value) world_.etcd.put_config(config);
}

const Postgres* RemoteSite::standby_leader() const {
  const auto& term = world_.etcd.state().term;
  if (world_.leader() < 0 || !term || term->value.cause != "standby") return nullptr;
  const Postgres& pg = world_.node(world_.leader()).pg;
  return pg.answers() && pg.end() >= term->value.demoted_at ? &pg : nullptr;
}

// The other remote server becomes the primary with a copy of `from`.
void RemoteSite::promote(const DataDirectory& from, size_t lost_records) {
  current_ = 1 - current_;
  Postgres& pg = primary();
  pg.vanish();
  pg.dir = from;
  pg.dir.slots.clear();
  pg.dir.known_timelines.clear();
  pg.dir.standby_signal = false;
  pg.dir.on_disk = {};
  pg.dir.oldest = 0;
  for (; lost_records > 0 && pg.dir.wal.size() > 1; --lost_records) {
    if (world_.records[pg.dir.wal.back()].kind != Record::Kind::end_of_recovery) pg.dir.wal.pop_back();
  }
  pg.log_replaced();
  pg.begin_timeline(pg.next_timeline());
  for (uint32_t timeline = 1; timeline < pg.timeline(); ++timeline) pg.dir.known_timelines.insert(timeline);  // R4
  pg.dir.nonces[pg.timeline()] = "remote/" + std::to_string(world_.next_pid());
  pg.start();
}

void RemoteSite::isolate(int place, int from_member, Duration length) {
  world_.network.cut(place, from_member);
  world_.events.after(length, [this, place, from_member] { world_.network.join(place, from_member); });
}

void RemoteSite::fail_over() {
  Postgres& deposed = primary();
  promote(deposed.dir, dice_.chance(0.5) ? dice_.below(8) : 0);
  const bool lingers = dice_.chance(0.5);
  world_.events.after(lingers ? 8s : 0s, [&deposed, life = deposed.server.life()] {
    if (deposed.server.life() == life) deposed.vanish();
  });
  if (!lingers) return;
  world_.events.after(4s, [this, place = servers_[current_]->index] {
    for (int member = 0; member < world_.plan.members && !world_.healing(); ++member) isolate(place, member, 4s);
  });
}

// Only a member that lags remains available for a while.
void RemoteSite::replace_leader_by_lagging_member() {
  const int leader = world_.leader();
  if (leader < 0 || world_.healing() || !dice_.chance(0.3)) return;
  const int lagging = (leader + 1) % world_.plan.members;
  isolate(leader, lagging, 12s);
  const auto role_changed = [this] { return phase_ == Phase::demoted || phase_ == Phase::promoting; };
  const auto lose_others = [this, lagging] {
    for (int member = 0; member < world_.plan.members; ++member) {
      if (member == lagging) continue;
      world_.node(member).power_off();
      world_.events.after(8s, [&node = world_.node(member)] { node.power_on(); });
    }
  };
  world_.when(role_changed, lose_others, 12s);
}

// The primary fails with WAL that no standby has. It returns when its successor and the remote primary are lost (C6).
void RemoteSite::replace_leader_by_former_primary() {
  const int former = world_.leader();
  for (int member = 0; member < world_.plan.members; ++member) {
    if (member != former) isolate(former, member, 1s);
  }
  Node& node = world_.node(former);
  world_.events.after(100ms, [this, &node] {
    if (!world_.healing()) node.power_off();
  });
  const auto swap_members = [this, former] {
    for (int member = 0; member < world_.plan.members; ++member) {
      isolate(servers_[current_]->index, member, 10s);
      if (member == former || member != world_.leader()) continue;
      world_.node(member).power_off();
      world_.events.after(8s, [&other = world_.node(member)] { other.power_on(); });
    }
    world_.node(former).power_on();
  };
  world_.when([this] { return phase_ == Phase::remote_primary; }, swap_members, 10s);
  world_.events.after(10s, [&node] { node.power_on(); });
}

// The leader fails just after it has begun the term of a promotion. Each other member may lag (C7).
void RemoteSite::lose_leader_during_promotion() {
  const int leader = world_.leader();
  if (leader < 0) return;
  for (int member = 0; member < world_.plan.members; ++member) {
    if (member != leader && dice_.chance(0.5)) isolate(leader, member, 3s);
  }
  const auto promoting = [this] {
    const auto& term = world_.etcd.state().term;
    return term && term->value.cause == "promotion";
  };
  const auto lose_leader = [this, &node = world_.node(leader)] {
    node.power_off();
    world_.events.after(8s, [&node] { node.power_on(); });
  };
  world_.when(promoting, lose_leader, 3s);
}

// The pooler opens new connections while it still knows the new primary as a standby leader (G5).
void RemoteSite::hide_promotion_from_pooler() {
  if (!world_.pooled || world_.healing() || world_.leader() < 0 || !dice_.chance(0.5)) return;
  isolate(world_.network.etcd(), world_.network.pooler(0), world_.ttl_now());
  Postgres& pg = world_.node(world_.leader()).pg;
  world_.when([&pg] { return pg.is_primary(); }, [&pg] { pg.sessions.end(SessionEnd::killed); }, world_.ttl_now());
}

void RemoteSite::hand_over() {
  const int leader = world_.leader();
  world_.checkers.check_all(leader);
  if (world_.plan.focus != "c2" && dice_.chance(0.2)) return enter(Phase::promoting, 0s);
  promote(world_.node(leader).pg.dir, 0);
  if (world_.plan.focus != "c2" && dice_.chance(0.8)) return enter(Phase::remote_primary, 10s);
  // Both sides are promoted from the same position.
  for (int member = 0; member < world_.plan.members; ++member) isolate(servers_[current_]->index, member, 2s);
  enter(Phase::split, 6s);
}

void RemoteSite::advance_forced_promotion() {
  if (phase_ == Phase::split) return enter(Phase::superseded, 1s);
  if (standby_leader() == nullptr) return;
  if (phase_ == Phase::unsaved) {
    link_.saved_lsn = world_.etcd.state().term->value.demoted_at;
    world_.checkers.forget_writes();
    return enter(Phase::remote_primary, 10s);
  }
  for (int member = 0; member < world_.plan.members; ++member) {
    if (world_.node(member).pg.takes_clients()) return;
  }
  enter(Phase::unsaved, 3s);
}

void RemoteSite::advance() {
  const int leader = world_.leader();
  const bool writable = leader >= 0 && world_.node(leader).pg.is_primary() && world_.node(leader).pg.takes_clients();
  switch (phase_) {
    case Phase::local_primary:
      if (world_.healing()) return;
      required_.reset();
      link_ = {true, false, {}, {}};
      if (writable && world_.plan.focus != "c2" && dice_.chance(0.3)) {
        promote(world_.node(leader).pg.dir, dice_.below(10));
        return enter(Phase::split, 6s);
      }
      if (writable && (world_.plan.focus == "c6" || world_.plan.seed % 5 == 0)) {
        replace_leader_by_former_primary();
      } else {
        replace_leader_by_lagging_member();
      }
      return enter(Phase::demoting, 0s);
    case Phase::demoting:
      if (standby_leader() != nullptr) enter(Phase::demoted, 1s);
      return;
    case Phase::demoted:
      if (standby_leader() != nullptr) hand_over();
      return;
    case Phase::remote_primary:
      // The operator saves the WAL again if a new leader has more of it.
      if (standby_leader() != nullptr) link_.saved_lsn = world_.etcd.state().term->value.demoted_at;
      if (world_.healing() || !primary().is_primary()) return enter(phase_, 4s);
      if (dice_.chance(0.4) && world_.may_destroy_data()) {
        if (world_.plan.focus == "c7" || world_.plan.seed % 5 == 1) {
          lose_leader_during_promotion();
        } else {
          replace_leader_by_lagging_member();
        }
        primary().append(Record::Kind::other);
        return enter(Phase::draining, 0s);
      }
      fail_over();
      return enter(phase_, 12s);
    case Phase::draining:
      if (standby_leader() == nullptr || standby_leader()->dir.wal != primary().dir.wal) return;
      required_ = primary().dir.wal.back();
      link_.required_lsn = primary().end();
      for (const auto& each : servers_) each->pg.vanish();
      return enter(Phase::promoting, 0s);
    case Phase::promoting:
      if (writable) enter(Phase::local_primary, 10s);
      return;
    default: return advance_forced_promotion();
  }
}

void RemoteSite::tick() {
  if (phase_ != Phase::draining && primary().is_primary()) primary().append(Record::Kind::other);
  // A remote primary without a slot removes old WAL.
  if (phase_ == Phase::remote_primary && world_.plan.removes_wal > 0s && primary().dir.wal.size() > 300) {
    primary().dir.oldest = primary().dir.wal.size() - 300;
  }
  if (world_.events.now() >= resumes_at_ && world_.etcd.available() && world_.etcd.state().config) advance();
  world_.events.after(50ms, [this] { tick(); });
}

std::string RemoteSite::unsettled() const {
  if (phase_ == Phase::local_primary) return {};
  if (phase_ != Phase::remote_primary) return "the sites have not finished changing roles";
  const Postgres* leader = standby_leader();
  if (leader == nullptr || !leader->streams_from(servers_[current_]->index))
    return "no standby leader streams from the remote primary";
  if (leader->timeline() != primary().timeline() || world_.etcd.state().term->value.timeline != primary().timeline()) {
    return "the standby leader is not on the remote timeline";
  }
  return {};
}

void RemoteSite::on_term(const model::TermRecord& term) {
  const auto& config = world_.etcd.state().config;
  if (term.cause == "standby" || (config && (config->value.standby_cluster || config->value.site.superseded)))
    read_only_terms_.insert(term.term);
}

void RemoteSite::on_primary(int member) {
  const Postgres& pg = world_.node(member).pg;
  if (read_only_terms_.contains(pg.loaded().term)) {
    world_.checkers.violate("B", world_.name(member) + " became the primary of a standby cluster (L6)");
  }
  if (required_ && world_.plan.mode != model::SyncMode::off && !holds(world_.records, pg.dir.wal, *required_)) {
    world_.checkers.violate("A", world_.name(member) + " was promoted without the end of the other site's WAL (C5)");
  }
}

void RemoteSite::on_replace(int member, int source) {
  const Wal& wal = world_.node(member).pg.dir.wal;
  if (source < world_.plan.members) return;
  const Wal& replacement = server(source).pg.dir.wal;
  if (common_prefix(wal, primary().dir.wal) > common_prefix(wal, replacement) && server(source).pg.answers()) {
    world_.checkers.violate("A",
                            world_.name(member) + " discards WAL of the remote primary for that of a deposed one (C3)");
  }
  const auto retracted = [&](RecordId id) {
    return world_.records[id].read && !holds(world_.records, replacement, id);
  };
  if (phase_ == Phase::remote_primary && std::ranges::any_of(wal, retracted))
    world_.checkers.violate("G4", world_.name(member) + " discards a row that was read on a former primary (C6)");
  const auto lost = [&](RecordId id) {
    return world_.records[id].acknowledged && !holds(world_.records, replacement, id);
  };
  if (phase_ == Phase::unsaved && member == world_.leader() && std::ranges::any_of(wal, lost)) {
    world_.checkers.violate("A", world_.name(member) + " discards acknowledged writes that were not saved (C4)");
  }
}

}  // namespace pgdba::sim
