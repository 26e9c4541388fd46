#include "ha/lock/grantor.h"

#include <algorithm>

namespace pgdba::ha {

void Grantor::follow(const model::ClusterView& cluster, Duration ttl, BootTime now) {
  const Duration timeout = model::failure_timeout_in_force(cluster);
  // A pooler uses its view of etcd for ttl/2, and no timeout is longer. For a new agent, every value is a change.
  // A rewritten key also counts, because this member may have missed a value in between.
  const model::Revision term_mod = cluster.term ? cluster.term->mod : 0;
  const bool rewritten =
      std::exchange(term_mod_, term_mod) != term_mod && cluster.term && cluster.term->value.term == term_;
  if ((timeout != timeout_ || rewritten) && rules_.q2_wait_after_start) {
    changes_settle_at_ = std::max(changes_settle_at_, now + std::max({ttl / 2, timeout, timeout_}));
  }
  const model::Revision sync_mod = cluster.sync ? cluster.sync->mod : 0;
  if (sync_mod != sync_mod_ && sync_mod_ != 0 && rules_.q5_wait_after_sync_change) {
    changes_settle_at_ = std::max(changes_settle_at_, now + timeout);
  }
  timeout_ = timeout;
  sync_mod_ = sync_mod;

  if (cluster.term && cluster.term->value.term != term_) {
    if (term_ != 0 && cluster.term->value.cause == "failover") failovers_.push_back(now);
    if (term_ != 0) heard_at_ = now;
    term_ = cluster.term->value.term;
  }
  std::erase_if(failovers_, [&](BootTime at) { return now > at + 3 * ttl; });
  const int doublings = std::min(recent_failovers(), 8);
  backoff_ = doublings == 0 ? Duration{} : std::min<Duration>(timeout * (1 << doublings), ttl / 2);
}

bool Grantor::receive(const model::Heartbeat& heartbeat, BootTime now) {
  const bool release = heartbeat.timeout == Duration{};
  if (const std::pair position(heartbeat.term, heartbeat.serial); position > newest_) {
    newest_ = position;
    released_ = release;
    link_.heard(heartbeat, now);
  }
  if (release || released_ || !oldest_term_ || heartbeat.term < *oldest_term_) return false;
  if (link_.demands_election(now)) return false;
  granted_until_ = std::max(granted_until_, now + heartbeat.timeout);
  leader_responded(now);
  return true;
}

BootTime Grantor::votes_from() const {
  const BootTime earliest = std::max(changes_settle_at_, heard_at_ + backoff_);
  return rules_.q1_honor_grant ? std::max(earliest, granted_until_) : earliest;
}

Grantor::Watch Grantor::watch(BootTime now) {
  if (now > watched_at_ + timeout_ / 2) heard_at_ = now;
  watched_at_ = now;
  const Duration interval = timeout_ / 5;
  Watch out;
  out.silent = now >= heard_at_ + timeout_;
  const BootTime ping_at = std::max(heard_at_ + timeout_ / 3, pinged_at_ + interval);
  out.ping = now >= ping_at;
  if (out.ping) pinged_at_ = now;
  out.next = out.ping ? now + interval : std::min(ping_at, now + timeout_ / 4);
  if (!out.silent) out.next = std::min(out.next, heard_at_ + timeout_);
  return out;
}

void Grantor::leader_responded(BootTime at) {
  if (!link_.demands_election(at)) heard_at_ = std::max(heard_at_, at);
}

}  // namespace pgdba::ha
