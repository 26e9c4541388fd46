#include "checkers.h"

#include <algorithm>

#include "model/tags.h"
#include "world.h"

namespace pgdba::sim {

void Checkers::violate(std::string promise, std::string text) {
  if (violation_) return;
  world_.note("VIOLATION of {}: {}", promise, text);
  violation_ = Violation{world_.events.now(), std::move(promise), std::move(text)};
}

void Checkers::forget_writes() {
  for (const RecordId id : acknowledged_) {
    world_.records[id].acknowledged = false;
    world_.records[id].discarded = true;
  }
  for (const RecordId id : read_) world_.records[id].read = false;
  acknowledged_.clear();
  unacknowledged_.clear();
  read_.clear();
}

void Checkers::forget_overwritten_writes() {
  const auto is_lost = [this](RecordId id) {
    if (copies(id, -1) > 0) return false;
    Record& record = world_.records[id];
    record.discarded = record.discarded || record.acknowledged;
    record.acknowledged = record.read = false;
    return true;
  };
  std::erase_if(acknowledged_, is_lost);
  std::erase_if(read_, is_lost);
}

void Checkers::entrust_writes_to(int member) {
  if (!acknowledged_.empty() && copies(acknowledged_.back(), member) == 0) entrusted_[member] = acknowledged_.back();
  forget_writes();
}

void Checkers::forget_primary() {
  newest_ = -1;
  newest_term_ = -1;
}

void Checkers::on_primary(int member) {
  if (member >= world_.plan.members) return;
  if (world_.remote_site) world_.remote_site->on_primary(member);
  if (world_.node(member).pg.dir.pristine) {
    violate("A", fmt::format("{} is primary on data that is marked as never written to: it may be thrown away unasked", world_.name(member)));
    return;
  }
  if (world_.plan.patroni_members.contains(member)) {  // it has no term
    ++primaries_;
    newest_ = member;
    return check_all(member);
  }
  model::Term term = world_.node(member).pg.loaded().term;
  if (term == newest_term_ && newest_ != member && newest_ >= 0 && term > 0) {
    violate("B", fmt::format("{} and {} are both primary in term {}", world_.name(newest_), world_.name(member), term));
    return;
  }
  const model::TermRecord* record = world_.etcd.term_record(term);
  const uint32_t timeline = world_.node(member).pg.timeline();
  if (term > 0 && record != nullptr && record->leader == world_.name(member) && record->timeline != timeline) {
    violate("B", fmt::format("{} is primary of term {} on timeline {}, which was recorded to be {} (R1)", world_.name(member), term, timeline,
                             record->timeline));
    return;
  }
  if (term < newest_term_) return;
  if (term > newest_term_) ++primaries_;
  newest_term_ = term;
  newest_ = member;
  check_former_primaries();
  check_all(member);
}

bool Checkers::has_acknowledged_writes(int member) const {
  const auto held = [&](RecordId id) { return holds(world_.records, world_.node(member).pg.dir.wal, id); };
  return world_.plan.mode == model::SyncMode::off || std::ranges::all_of(acknowledged_, held);
}

void Checkers::check_all(int member) {
  if (world_.plan.mode == model::SyncMode::off) return;
  const Wal& wal = world_.node(member).pg.dir.wal;
  for (RecordId id : acknowledged_) {
    if (holds(world_.records, wal, id)) continue;
    violate("A", fmt::format("the write at {} of timeline {}, acknowledged, is not on {}, primary of term {}",
                             format_lsn(world_.records[id].end), world_.records[id].timeline, world_.name(member), newest_term_));
    return;
  }
  for (RecordId id : read_) {
    if (holds(world_.records, wal, id)) continue;
    violate("G4", fmt::format("the row written at {} of timeline {} was read, and is not on {}, primary of term {}",
                              format_lsn(world_.records[id].end), world_.records[id].timeline, world_.name(member), newest_term_));
    return;
  }
}

void Checkers::on_acknowledged(RecordId id, int member) {
  Record& record = world_.records[id];
  if (record.acknowledged) return;
  record.acknowledged = true;
  last_acknowledged_ = world_.events.now();
  std::erase(unacknowledged_, id);
  acknowledged_.push_back(id);
  if (newest_ == member) check_former_primaries();
  if (newest_ < 0 || newest_ == member) return;
  const DataDirectory& dir = world_.node(newest_).pg.dir;
  if (dir.kind != model::DataDir::present || holds(world_.records, dir.wal, id)) return;
  model::Term term = world_.node(member).pg.loaded().term;
  violate("B", fmt::format("{} of term {} acknowledged the write at {}, which {} of term {} lacks", world_.name(member), term,
                           format_lsn(record.end), world_.name(newest_), newest_term_));
}

void Checkers::on_etcd_change() {
  const model::ClusterView& state = world_.etcd.state();
  longest_ttl_ = std::max(longest_ttl_, world_.ttl_now());
  if (state.term) replica_lease_[state.term->value.term] = model::failure_timeout_in_force(state) > Duration{};
}

void Checkers::on_grant(int leader) { granted_at_[leader] = world_.events.now(); }

void Checkers::on_false_refusal(int member) { falsely_refused_at_[member] = world_.events.now(); }

void Checkers::check_former_primaries() {
  const Time now = world_.events.now();
  for (int i = 0; i < world_.plan.members; ++i) {
    const Node& node = world_.node(i);
    if (i == newest_ || !node.pg.postmaster() || !node.pg.is_primary() || !node.pg.takes_clients()) continue;
    const model::Term term = node.pg.loaded().term;
    if (term >= newest_term_ || !replica_lease_[term]) continue;
    if (falsely_refused_at_.contains(i) && now < falsely_refused_at_[i] + longest_ttl_) continue;
    if (node.clock.paused_until() && now < *node.clock.paused_until() + longest_ttl_) continue;  // L4
    if (node.shell && node.agent.runs()) {
      const ha::Core::Status status = node.shell->status();
      if (status.leader && node.now() < status.supported_until.value_or(BootTime::max())) {
        violate("Q", fmt::format("/primary of {} in term {} is 200 although term {} has a primary", node.name, term, newest_term_));
      }
    }
    for (int p = 0; world_.pooled && p < world_.pooled->poolers(); ++p) {
      const SimPooler& pooler = world_.pooled->pooler(p);
      if (!pooler.follow().offers(term)) continue;
      violate("Q", fmt::format("{} assigns servers of {} in term {} although term {} has a primary", pooler.name(), node.name, term, newest_term_));
    }
  }
}

void Checkers::on_read(RecordId id, int member) {
  Record& record = world_.records[id];
  if (record.read || world_.plan.mode == model::SyncMode::off) return;
  record.read = true;
  read_.push_back(id);
  if (newest_ < 0 || newest_ == member) return;
  const DataDirectory& dir = world_.node(newest_).pg.dir;
  if (dir.kind != model::DataDir::present || holds(world_.records, dir.wal, id)) return;
  violate("G4", fmt::format("{} showed the row written at {}, which {} of term {} lacks", world_.name(member),
                            format_lsn(record.end), world_.name(newest_), newest_term_));
}

void Checkers::on_primary_read(int member) {
  Node& node = world_.node(member);
  if (newest_ == member || !node.agent.runs() || !node.guardian.runs() || !node.shell) return;
  bool paused = world_.etcd.state().config && world_.etcd.state().config->value.pause;
  auto since = node.shell->other_owner_since();
  if (paused || !since || world_.events.now() < *since + 500ms) return;
  violate("B", fmt::format("{} still serves as a primary {} ms after its agent saw another owner of the lock", node.name,
                           to_ms(world_.events.now() - *since)));
}

int Checkers::copies(RecordId record, int without) const {
  int count = 0;
  for (int i = 0; i < world_.plan.members; ++i) {
    const DataDirectory& dir = world_.node(i).pg.dir;
    if (i != without && dir.kind == model::DataDir::present && holds(world_.records, dir.wal, record)) ++count;
  }
  return count;
}

void Checkers::on_data_lost() { data_lost_at_ = world_.events.now(); }

// What a fault destroyed may have been a copy, also one whose acknowledgement is still on its way.
bool Checkers::counts_copies() const {
  return world_.plan.mode != model::SyncMode::off && (!data_lost_at_ || world_.events.now() > *data_lost_at_ + 15s);
}

void Checkers::on_sync_release(RecordId record, int member, int count) {
  if (!counts_copies()) return;
  int held = copies(record, member);
  if (held >= count) return;
  violate("A", fmt::format("the write at {} was acknowledged by {} on the word of {} standbys, and {} have it", format_lsn(world_.records[record].end),
                           world_.name(member), count, held));
}

void Checkers::on_replace(int member, int source) {
  if (world_.remote_site) world_.remote_site->on_replace(member, source);
  if (const auto write = entrusted_.find(member); write != entrusted_.end()) {
    violate("A", fmt::format("{} destroys the only copy of the acknowledged write at {} (R8)", world_.name(member),
                             format_lsn(world_.records[write->second].end)));
  }
  const auto& sync = world_.etcd.state().sync;
  // "Leader only" is one copy by its meaning; two members cannot keep two others.
  const auto able = std::ranges::count_if(world_.plan.tags, model::may_be_synchronous);
  if (!counts_copies() || able < 3 || !sync || sync->value.standbys.empty()) return;
  const Wal& wal = world_.node(member).pg.dir.wal;
  auto newest = std::find_if(wal.rbegin(), wal.rend(), [this](RecordId id) { return world_.records[id].acknowledged; });
  if (newest == wal.rend()) return;
  int left = copies(*newest, member);
  if (left >= 2) return;
  violate("A", fmt::format("{} destroys its data directory while {} others have the write at {}, which it holds (R2)", world_.name(member), left,
                           format_lsn(world_.records[*newest].end)));
}

void Checkers::on_deadline(int member, model::LeaseId lease, BootTime deadline) {
  const Node& node = world_.node(member);
  auto until = world_.etcd.guaranteed_until(lease);
  // A machine that stood still with its clock believes in its lease for longer (L4, documented).
  const Time now = world_.events.now();
  if (!until || node.clock.stopped() || (node.clock.paused_until() && now < *node.clock.paused_until() + 30s)) return;
  Time end = node.clock.when(deadline, now);
  if (end <= *until || end <= now) return;
  if (granted_at_.contains(member) && end <= granted_at_[member] + longest_ttl_) return;
  violate("B", fmt::format("the deadline of {} is {} ms later than its lease certainly lives (L1, L2, W14)", node.name, to_ms(end - *until)));
}

void Checkers::on_term(const model::TermRecord& term, const std::string& leader_before) {
  if (world_.remote_site) world_.remote_site->on_term(term);
  if (term.cause == "standby") newest_ = -1;
  int member = world_.find(term.leader);
  if (member < 0 || term.leader != leader_before) return;
  const Postgres& pg = world_.node(member).pg;
  if (!pg.postmaster() || !pg.is_primary()) return;
  violate("C", fmt::format("term {} although {} was and is the primary: every pooler closes every server (L5)", term.term, term.leader));
}

}  // namespace pgdba::sim
