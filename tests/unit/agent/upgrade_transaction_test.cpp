#include <gtest/gtest.h>

#include "agent/upgrade/transaction.h"
#include "wire/keys.h"

namespace pgdba::agent {

// etcd refuses more than 128 operations, and a deletion that covers a key which the transaction also puts.
TEST(UpgradeTransaction, ReplacesThousandsOfTimelinesAtOnce) {
  model::ClusterView cluster;
  cluster.config_json = "{}";
  for (uint32_t number = 1; number <= 2000; ++number) cluster.timelines[number] = {};
  ha::UpgradeWrite write{{}, model::TermRecord(), "a", "42"};
  write.record.phase = model::Upgrade::Phase::upgraded;
  write.record.patch = "{}";
  const auto txn = upgrade_transaction(write, cluster, {});
  ASSERT_TRUE(txn);
  EXPECT_LE(txn->then_ops.size(), 128U);
  for (const auto& timeline : cluster.timelines) {
    const std::string key = wire::keys::timeline(timeline.first);
    std::vector<dcs::Op::Kind> applied;
    for (const dcs::Op& op : txn->then_ops) {
      if (op.prefix ? key.starts_with(op.key) : key == op.key) applied.push_back(op.kind);
    }
    EXPECT_EQ(applied, std::vector{timeline.first == 1 ? dcs::Op::Kind::put : dcs::Op::Kind::remove}) << key;
  }
}

}  // namespace pgdba::agent
