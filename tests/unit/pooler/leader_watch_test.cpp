// What the watch does to a real etcd of one member.
#include "pooler/cluster/leader_watch.h"

#include <gtest/gtest.h>

#include <atomic>

#include "dcs/etcd.h"
#include "unit/dcs/etcd_cluster.h"
#include "wire/cluster_json.h"

namespace pgdba::pooler {
namespace {

struct LeaderWatchTest : ::testing::Test {
  net::Loop loop;
  dcs::EtcdCluster etcd{loop, 1};
  std::unique_ptr<dcs::Store> store;
  std::atomic<int> refused = 0;
  std::atomic<int> told = 0;

  std::unique_ptr<LeaderWatch> watch(std::optional<Duration> drain = std::nullopt) {
    LeaderWatch::Options options;
    options.published.drain = drain;
    options.endpoints = etcd.urls();
    options.scope = "x";
    options.name_space = "/service/";
    options.port = 6432;
    options.refuse = [this](const std::string& why) {
      EXPECT_NE(why.find("/service/x/pgdba/format has format 99"), std::string::npos) << why;
      ++refused;
    };
    auto made = std::make_unique<LeaderWatch>(
        std::move(options), [this](const ClusterNews&) { ++told; }, [](auto answer) { answer(LeaderWatch::Load()); });
    EXPECT_TRUE(made->start());
    return made;
  }
  Task<void> put_format(std::string number) {
    dcs::Txn txn({}, {dcs::Op::put("/service/x/pgdba/format", std::move(number))});
    EXPECT_TRUE(co_await store->txn(std::move(txn), loop.after(5s)));
  }
  Task<std::vector<dcs::KeyValue>> keys() {
    auto range = co_await store->range_prefix("/service/x/pgdba/pooler/", dcs::Read::linearizable, loop.after(5s));
    EXPECT_TRUE(range);
    co_return range ? range->kvs : std::vector<dcs::KeyValue>();
  }
  Task<size_t> registered() { co_return (co_await keys()).size(); }
  // What our key says of it in the end; -1: there is none, or it cannot be read.
  Task<int64_t> drain_ms(int64_t wanted) {
    int64_t found = -1;
    for (int i = 0; i < 500 && found != wanted; ++i) {
      co_await loop.sleep_for(10ms);
      const auto kvs = co_await keys();
      if (kvs.empty()) continue;
      const auto record = wire::parse_pooler(kvs[0].value);
      found = record ? record->drain_ms : -1;
    }
    co_return found;
  }
};

// A pooler wrote its key, and lent servers by what it had read, whatever the format of the keys was.
TEST_F(LeaderWatchTest, keys_of_a_newer_format_are_refused_before_anything_is_written) {
  auto body = [](LeaderWatchTest& t) -> Task<void> {
    EXPECT_TRUE(co_await t.etcd.ready(t.loop.after(20s)));
    dcs::EtcdOptions options;
    options.endpoints = t.etcd.urls();
    t.store = dcs::make_etcd_store(t.loop, std::move(options)).value();

    co_await t.put_format("99");
    auto refuses = t.watch();
    for (int i = 0; i < 500 && t.refused == 0; ++i) co_await t.loop.sleep_for(10ms);
    co_await t.loop.sleep_for(300ms);
    EXPECT_EQ(t.refused, 1);
    EXPECT_EQ(t.told, 0);
    EXPECT_EQ(co_await t.registered(), 0u);
    refuses.reset();

    co_await t.put_format("1");
    auto follows = t.watch();
    size_t keys = 0;
    for (int i = 0; i < 500 && (keys == 0 || t.told == 0); ++i) {
      co_await t.loop.sleep_for(10ms);
      keys = co_await t.registered();
    }
    EXPECT_EQ(keys, 1u);
    EXPECT_GT(t.told, 0);
    EXPECT_EQ(t.refused, 1);
  };
  EXPECT_TRUE(loop.run_blocking(body(*this), loop.after(40s)));
}

// switchover_drain_timeout stayed with the pooler: no agent heard of it.
TEST_F(LeaderWatchTest, its_key_says_how_long_transactions_may_go_on) {
  auto body = [](LeaderWatchTest& t) -> Task<void> {
    EXPECT_TRUE(co_await t.etcd.ready(t.loop.after(20s)));
    dcs::EtcdOptions options;
    options.endpoints = t.etcd.urls();
    t.store = dcs::make_etcd_store(t.loop, std::move(options)).value();
    auto watch = t.watch(7500ms);
    EXPECT_EQ(co_await t.drain_ms(7500), 7500);
    watch->publish({20s, {}});
    EXPECT_EQ(co_await t.drain_ms(20'000), 20'000);
    watch->publish({});
    EXPECT_EQ(co_await t.drain_ms(0), 0);
  };
  EXPECT_TRUE(loop.run_blocking(body(*this), loop.after(40s)));
}

}  // namespace
}  // namespace pgdba::pooler
