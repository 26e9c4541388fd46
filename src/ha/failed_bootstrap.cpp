// A bootstrap that failed for good (LocalPg::bootstrap_failed): nothing of the cluster stays in etcd, and this agent
// ends, as Patroni's does. Whoever restarts it, or another member, begins anew.
//
// Invariant: keys are taken away only by the member that has made them, and only while its cluster never was complete:
// the mark on its disk says so, nobody else has led since, and nobody else has data, since no member clones it
// before then. The term itself stays, for terms only grow.
#include <fmt/format.h>

#include "ha/impl.h"

namespace pgdba::ha {

using model::Key;
using model::KeyKind;

void Core::Impl::give_up_bootstrap() {
  d.state = fmt::format("the bootstrap failed and was abandoned: {}", pg().bootstrap_failed);
  observe(50ms);
  if (!stopped()) {
    stop_now("the bootstrap failed");
    return;
  }
  if (!pg().all_dead || !local_ready() || !dcs_ready()) return;
  const auto& initialize = c().initialize;
  const bool racing =
      initialize && initialize->value.empty() && new_cluster.lease != 0 && initialize->lease == new_cluster.lease;
  const bool first_term = c().term && c().term->value.cause == "bootstrap";
  const bool made = initialize && !initialize->value.empty() &&
                    (first_term || (pg().control && !of_another_cluster())) && c().term &&
                    c().term->value.leader == self.name && (!c().leader || c().leader->value == self.name);
  // One reading that says nothing must not leave keys behind that keep everybody from a new attempt.
  if (!racing && !made && initialize && !pg().control && now < server.stopped_since + waits::kRetry)
    return wake(server.stopped_since + waits::kRetry);
  if (!racing && !made) {
    emit(Exit{1}, d.state);
    exiting = true;
    return;
  }
  Txn txn;
  txn.compares = {unchanged(KeyKind::initialize, initialize), unchanged(KeyKind::term, c().term),
                  unchanged(KeyKind::leader, c().leader)};
  txn.deletes = {Key{KeyKind::initialize, {}}};
  if (c().data.contains(self.name)) txn.deletes.push_back(Key{KeyKind::data, self.name});
  if (made) {
    for (const auto& [timeline, record] : c().timelines)
      txn.deletes.push_back(Key{KeyKind::timeline, fmt::format("{}", timeline)});
    if (c().sync) txn.deletes.push_back(Key{KeyKind::sync, {}});
    if (c().status) txn.deletes.push_back(Key{KeyKind::status, {}});
    txn.deletes.push_back(Key{KeyKind::starts, {}});
    if (c().leader) txn.deletes.push_back(Key{KeyKind::leader, {}});
    // As it was written with the others; somebody's own stays.
    if (c().config && c().config->mod == initialize->mod) txn.deletes.push_back(Key{KeyKind::config, {}});
  }
  emit(std::move(txn), "removing the cluster's keys after a failed bootstrap", made ? TxnFor::release : TxnFor::upkeep);
}

}  // namespace pgdba::ha
