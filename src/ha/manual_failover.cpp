// A request in the `failover` key while the cluster has no leader.
//
// Invariant: a request overrides preferences (lag, position in asynchronous mode, priority), but no safety rule. A
// request that cannot be carried out is removed, so it delays an election only for a limited time.
#include <fmt/format.h>

#include <algorithm>

#include "ha/impl.h"

namespace pgdba::ha {

using model::Key;
using model::KeyKind;

// A pgdba leader completes a switchover without releasing the lock. If it fails meanwhile, the request is void.
std::string Core::Impl::requested_candidate() const {
  if (c().leader || !c().failover) return {};
  const model::FailoverRequest& request = c().failover->value;
  if (request.scheduled_at && *request.scheduled_at > v->wall + waits::kRetry) return {};
  return request.leader.empty() || mixed.termless ? request.candidate : "";
}

bool Core::Impl::defers_to_candidate() {
  const std::string candidate = requested_candidate();
  if (candidate == self.name || !c().members.contains(candidate)) return false;
  probe(candidate, 300ms);
  const Peer* peer = answer_without_leader(candidate);
  if (peer != nullptr && !(peer->running && peer->may_lead)) return false;
  d.state = fmt::format("no leader: {} was requested as the leader", candidate);
  return true;
}

void Core::Impl::consume_failover_request(Txn& txn) const {
  if (!c().failover || !c().failover->value.present()) return;
  if (!mixed.termless && requested_candidate() != self.name) return;
  txn.compares.push_back(unchanged(KeyKind::failover, c().failover));
  txn.puts.emplace_back(Key{KeyKind::failover, {}}, model::FailoverRequest{}, 0);
}

void Core::Impl::expire_failover_request() {
  const std::string candidate = requested_candidate();
  if (candidate.empty() || !dcs_ready() || lease.owns_lock()) return;
  const BootTime expires = std::max(etcd.failover_seen.second, last_lease_ended()) + waits::kRequestedCandidate;
  if (now < expires) return wake(expires);
  if (!sync_wanted() || !sync_active()) {
    return refuse_switchover(candidate, candidate + " did not acquire the leader lock; run: pgdba cluster status");
  }
  refuse_switchover(candidate, candidate +
                                   " may lack acknowledged writes: start the missing members or, to accept the loss, "
                                   "run: pgdba cluster recover");
}

}  // namespace pgdba::ha
