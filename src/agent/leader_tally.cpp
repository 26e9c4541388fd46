#include "agent/leader_tally.h"

#include <algorithm>

namespace pgdba::agent {

bool takes_writes(const model::ClusterView& cluster) {
  if (!cluster.leader) return false;
  const auto leader = cluster.members.find(cluster.leader->value);
  if (leader == cluster.members.end()) return false;
  const model::Member& member = leader->second.value;
  if (member.role == model::Role::standby_leader) return false;
  if (!member.runs_pgdba()) return member.state == model::PgState::running;
  const model::Term term = cluster.term ? cluster.term->value.term : 0;
  if (member.ready_term < term) return false;
  using State = model::Switchover::State;
  const bool held =
      cluster.switchover && cluster.switchover->value.term == term &&
      (cluster.switchover->value.state == State::draining || cluster.switchover->value.state == State::stopped);
  return !held;
}

void LeaderTally::note(const model::ClusterView* cluster, bool fresh, BootTime now) {
  if (cluster == nullptr) return;
  const model::Term term = cluster->term ? cluster->term->value.term : 0;
  if (begun_ && term > term_) {
    const model::TermRecord& record = cluster->term->value;
    // A standby leader begins a term for each remote timeline.
    if (record.cause != "standby" || record.from != record.leader) ++changes_[record.cause];
  }
  term_ = std::max(term_, term);

  const bool writable = fresh && takes_writes(*cluster);
  const bool outage = !writable && !(cluster->config && cluster->config->value.standby_cluster);
  if (outage && !outage_) since_ = writable_ && alive_at_ != BootTime{} ? alive_at_ : now;
  if (outage_ && !outage) before_ += now - since_;
  outage_ = outage;
  begun_ = true;
  writable_ = writable;
  const int64_t beat = cluster->beat ? cluster->beat->value.count : 0;
  if (beat != beat_) alive_at_ = now;
  beat_ = beat;
}

}  // namespace pgdba::agent
