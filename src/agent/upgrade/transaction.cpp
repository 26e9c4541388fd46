#include "agent/upgrade/transaction.h"

#include "wire/cluster_json.h"
#include "wire/config_json.h"
#include "wire/keys.h"
#include "wire/strict_default.h"
#include "wire/upgrade_json.h"

namespace pgdba::agent {

namespace {

constexpr size_t kTimelinesRestored = 32;  // etcd limits a transaction to 128 operations

// etcd refuses a transaction that deletes and puts the same key, so each deletion must avoid the new records.
void replace_timelines(const model::ClusterView& cluster, const std::map<uint32_t, model::TimelineRecord>& wanted,
                       std::vector<dcs::Op>& ops) {
  std::map<std::string, std::string> values;
  for (const auto& [number, record] : wanted) values[wire::keys::timeline(number)] = wire::format_timeline(record);
  const auto is_unused_prefix = [&](const std::string& prefix) {
    const auto next = values.lower_bound(prefix);
    return next == values.end() || !next->first.starts_with(prefix);
  };
  std::set<std::string> prefixes;
  for (const auto& [number, record] : cluster.timelines) {
    const std::string key = wire::keys::timeline(number);
    size_t length = key.rfind('/') + 1;
    while (length <= key.size() && !is_unused_prefix(key.substr(0, length))) ++length;
    if (length <= key.size()) prefixes.insert(key.substr(0, length));
    if (length > key.size() && !values.contains(key)) ops.push_back(dcs::Op::remove(key));
  }
  for (const std::string& prefix : prefixes) ops.push_back(dcs::Op::remove_prefix(prefix));
  for (const auto& [key, value] : values) ops.push_back(dcs::Op::put(key, value));
}

}  // namespace

Result<dcs::Txn> upgrade_transaction(ha::UpgradeWrite write, const model::ClusterView& cluster,
                                     std::map<uint32_t, model::TimelineRecord> timelines) {
  namespace keys = wire::keys;
  dcs::Txn txn;
  const auto unchanged = [&](std::string_view key, const auto& entry) {
    txn.compares.push_back(dcs::Compare::mod_is(std::string(key), entry ? entry->mod : 0));
  };
  const auto put = [&](std::string_view key, const std::string& value) {
    txn.then_ops.push_back(value.empty() ? dcs::Op::remove(std::string(key)) : dcs::Op::put(std::string(key), value));
  };
  unchanged(keys::upgrade, cluster.upgrade);
  unchanged(keys::term, cluster.term);
  unchanged(keys::config, cluster.config);
  const model::Upgrade& record = write.record;
  put(keys::upgrade, wire::format_json_value(wire::json_of(record), JsonStyle::compact));
  if (write.leader) put(keys::leader, *write.leader);
  // The agent for which an abort reserves the lock closes its ports while it restarts. Replicas that knew its address
  // would take that for a crash. A commit deletes all member keys below.
  if (write.leader && !write.leader->empty() && write.system.empty()) put(keys::member(*write.leader), "");
  if (!write.term) return txn;
  if (!write.system.empty()) {
    const auto config =
        wire::patch_config(cluster.config_json, record.on_new_version() ? record.patch : record.undo_patch);
    if (!config) return std::unexpected(config.error());
    if (record.on_new_version()) timelines = {{1, {write.term->term, record.source, record.id}}};
    if (timelines.empty()) return fail(Errc::not_found, "this member has no record of its timelines");
    while (timelines.size() > kTimelinesRestored) timelines.erase(timelines.begin());
    write.term->timeline = timelines.rbegin()->first;
    replace_timelines(cluster, timelines, txn.then_ops);
    put(keys::initialize, write.system);
    put(keys::config, wire::suspend_strict_default(config->json));  // a member is kept back, or all must be cloned
    put(keys::sync, write.sync ? wire::format_sync(*write.sync) : "");
    for (const auto key : {keys::status, keys::history, keys::failover, keys::optime_leader, keys::released,
                           keys::starts, keys::switchover})
      put(key, "");
    for (const auto& prefix : {keys::member(""), keys::promise(""), keys::suspect(""), keys::intent("")})
      txn.then_ops.push_back(dcs::Op::remove_prefix(prefix));
  }
  put(keys::term, wire::format_term(*write.term));
  return txn;
}

}  // namespace pgdba::agent
