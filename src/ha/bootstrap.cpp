// A new cluster: the member that creates `initialize` runs initdb and leads what came of it.
//
// Invariant (D1): nobody makes an empty database while a member has data. Each member with data writes
// pgdba/data/<name> before anything else (publish_data_key). The transaction that claims `initialize` compares that
// there is no such key, and so does the one that ends the bootstrap: who comes while initdb runs is in time. Who comes
// later than that finds another cluster, so an empty member waits `bootstrap_delay` for others, except where the caller
// knows that the cluster is new; and one that remembers a cluster, though its data is gone, waits for each member of
// that cluster to say that it has none either.
#include <fmt/format.h>

#include "ha/impl.h"

namespace pgdba::ha {

using model::Key;
using model::KeyKind;

bool Core::Impl::others_may_have_data() {
  if (!rules.d1_data_before_initdb) return false;
  if (!c().data.empty()) {
    const std::string& name = c().data.begin()->first;
    d.state =
        name == self.name
            ? "this data directory previously held data: waiting to confirm that it is empty"
            : fmt::format(
                  "{} has data: waiting for a leader to clone from; if none is elected, run: pgdba cluster recover",
                  name);
    return true;
  }
  if (!disk.record) return false;
  for (const std::string& name : disk.record->members) {
    if (name == self.name || c().members.contains(name)) continue;
    d.state = fmt::format(
        "this member belonged to a cluster whose data may still be on {}: waiting for that member; if it is "
        "permanently lost, delete cluster.json next to this data directory and restart this agent",
        name);
    return true;
  }
  return false;
}

void Core::Impl::bootstrap() {
  observe(100ms);
  if (!dcs_ready()) return;
  const Key key{KeyKind::initialize, {}};
  const Compare nobody_has_data = none_of(KeyKind::data);
  if (!c().initialize) {
    if (!self.may_bootstrap || !self.tags.may_lead()) {
      d.state = "waiting for another member to bootstrap";
      if (self.may_bootstrap) d.state += ": the tags of this member forbid it to lead";
      return;
    }
    if (promotion_barred()) {
      d.state = why_promotion_barred();
      return;
    }
    if (others_may_have_data()) return new_cluster.none_since.reset();
    if (!new_cluster.none_since) new_cluster.none_since = now;
    if (now < *new_cluster.none_since + self.bootstrap_delay) {
      d.state = "deferring the bootstrap to another member";
      return wake(*new_cluster.none_since + self.bootstrap_delay);
    }
    // Leased: when the bootstrapping member dies, another one may begin.
    d.state = "trying to bootstrap a new cluster";
    if (lease.id() == 0) return;
    new_cluster.lease = lease.id();
    Txn claim{{Compare{key, Compare::What::create, 0}}, {Write{key, std::string(), lease.id()}}, {}};
    if (rules.d1_data_before_initdb) claim.compares.push_back(nobody_has_data);
    emit(std::move(claim), "trying to bootstrap a new cluster", TxnFor::initialize);
    return;
  }
  new_cluster.none_since.reset();
  if (!c().initialize->value.empty()) return;
  if (c().initialize->lease != new_cluster.lease || new_cluster.lease == 0) {
    d.state = "waiting for leader to bootstrap";
    return;
  }
  if (others_may_have_data()) {  // it came while initdb ran; what that made is pristine, and given up for a clone
    emit(Txn{{unchanged(KeyKind::initialize, c().initialize)}, {}, {key}},
         "another member has data: not creating a new cluster", TxnFor::upkeep);
    return;
  }
  d.state = "bootstrapping a new cluster";
  if (of_remote_primary()) return copy_remote_primary("creating a standby cluster", true);
  // What an earlier attempt of ours has left, pristine, does for this one.
  if (pg().data != model::DataDir::present) {
    if (local_ready()) emit(InitDb{}, "won the bootstrap race");
    return;
  }
  if (!present() || !local_ready()) return;
  Txn txn;
  txn.compares.push_back(unchanged(KeyKind::initialize, c().initialize));
  txn.compares.push_back(Compare{Key{KeyKind::leader, {}}, Compare::What::create, 0});
  if (rules.d1_data_before_initdb) txn.compares.push_back(nobody_has_data);
  txn.puts.emplace_back(key, fmt::format("{}", pg().control->system_id), 0);
  if (!c().config) txn.puts.emplace_back(Key{KeyKind::config, {}}, PutBootstrapConfig{}, 0);
  take_lock(std::move(txn), "bootstrap", pg().control->timeline, std::nullopt, "initialized a new cluster");
}

}  // namespace pgdba::ha
