// Which members of etcd are used, and what they say about themselves: a real etcd, addresses that belong to somebody
// else.
#include <gtest/gtest.h>

#include "dcs/endpoints.h"
#include "dcs/etcd.h"
#include "dcs/health.h"
#include "etcd_cluster.h"

namespace pgdba::dcs {
namespace {

struct MembersTest : ::testing::Test {
  net::Loop loop;

  std::unique_ptr<Store> store(std::vector<std::string> endpoints, bool discover = true) {
    EtcdOptions options;
    options.endpoints = std::move(endpoints);
    options.discover = discover;
    return make_etcd_store(loop, options).value();
  }
  void run(Task<void> body) { EXPECT_TRUE(loop.run_blocking(std::move(body), os::boot_now() + 60s)); }
  Task<bool> works(Store& store) {
    Txn put({}, {Op::put("/s/a", "1")});
    for (const BootTime limit = loop.after(10s); loop.now() < limit;) {
      auto written = co_await store.txn(put, loop.after(2s));
      if (written) co_return true;
    }
    co_return false;
  }
};

// With one address in patroni.yml, a restart of that member of etcd stopped the primary, although the others had a
// quorum.
TEST_F(MembersTest, one_configured_address_is_enough_to_know_all) {
  EtcdCluster cluster(loop);
  auto body = [&]() -> Task<void> {
    EXPECT_TRUE(co_await cluster.ready(loop.after(20s)));
    auto alone = store({cluster.url(0)}, false);
    auto dcs = store({cluster.url(0)});
    EXPECT_TRUE(co_await works(*dcs));
    EXPECT_TRUE(co_await works(*alone));
    // Discovery runs in the background. look() queries only the members whose endpoints are known.
    int discovered = 0;
    for (const BootTime limit = loop.after(20s); discovered < 3 && loop.now() < limit;) {
      co_await loop.sleep_for(20ms);
      const auto members = co_await dcs->look();
      discovered = 0;
      for (const auto& member : members) discovered += member.answers.has_value() ? 1 : 0;
    }
    EXPECT_EQ(discovered, 3);
    cluster.kill(0);
    EXPECT_TRUE(co_await works(*dcs));
    Txn put({}, {Op::put("/s/a", "2")});
    auto refused = co_await alone->txn(put, loop.after(500ms));
    EXPECT_FALSE(refused) << "use_proxies: no other address is used";
  };
  run(body());
}

// "http://localhost:2379" is another etcd on each machine.
TEST_F(MembersTest, an_advertised_address_of_another_cluster_is_left_out) {
  EtcdCluster other(loop, 1);
  EtcdCluster cluster(loop, 1, {}, other.url(0));
  auto body = [&]() -> Task<void> {
    EXPECT_TRUE(co_await other.ready(loop.after(20s)));
    EXPECT_TRUE(co_await cluster.ready(loop.after(20s)));
    auto dcs = store({cluster.url(0)});
    EXPECT_TRUE(co_await works(*dcs));
    co_await loop.sleep_for(1s);
    cluster.kill(0);
    auto read = co_await dcs->range_prefix("/s/", Read::linearizable, loop.after(1s));
    EXPECT_TRUE(!read && read.error().code != Errc::conflict) << "no sign that etcd was replaced";
    EXPECT_EQ(dcs->foreign_cluster(), 0u);
    cluster.start(0);
    EXPECT_TRUE(co_await works(*dcs));
    auto stranger = store({other.url(0)}, false);
    auto seen = co_await stranger->range_prefix("/s/", Read::linearizable, loop.after(5s));
    EXPECT_TRUE(seen && seen->kvs.empty()) << "a write went to the other etcd";
  };
  run(body());
}

// Writes that add are refused, with an outcome that is not known; the rest goes on, and an operator reads what to type.
TEST_F(MembersTest, a_full_etcd_is_told_from_a_dead_one) {
  EtcdCluster cluster(loop, 1, {"--quota-backend-bytes", "200000"});
  auto body = [&]() -> Task<void> {
    EXPECT_TRUE(co_await cluster.ready(loop.after(20s)));
    auto dcs = store(cluster.urls());
    auto lease = co_await dcs->lease_grant(60s, loop.after(5s));
    EXPECT_TRUE(lease);
    Txn small({}, {Op::put("/s/big", "x")});
    Result<TxnResult> written = co_await dcs->txn(small, loop.after(5s));
    EXPECT_TRUE(written);
    // One write raises the alarm. Several can exceed the quota before it, and etcd 3.4.16 then refuses deletions too.
    Txn big({}, {Op::put("/s/big", std::string(300'000, 'x'))});
    written = co_await dcs->txn(big, loop.after(5s));
    EXPECT_TRUE(!written && written.error().code == Errc::timeout) << (written ? "" : written.error().text);
    EXPECT_TRUE(dcs->no_space());
    auto alive = co_await dcs->lease_keepalive(lease ? lease->id : 0, loop.after(2s));
    EXPECT_TRUE(alive && alive->ttl > 0s);
    Txn remove({Compare::exists("/s/big")}, {Op::remove("/s/none")});
    auto removed = co_await dcs->txn(remove, loop.after(2s));
    EXPECT_TRUE(removed && removed->succeeded);
    EXPECT_TRUE(dcs->no_space()) << "a deletion says nothing about room";
    auto later = store(cluster.urls());
    for (const BootTime limit = loop.after(10s); !model::has(later->findings(), "etcd_full") && loop.now() < limit;)
      co_await loop.sleep_for(20ms);
    EXPECT_TRUE(model::has(later->findings(), "etcd_full"));
    std::string told = later->findings().empty() ? "" : later->findings()[0].text;
    EXPECT_NE(told.find("etcdctl alarm disarm"), std::string::npos) << told;
  };
  run(body());
}

wire::etcd::Header of_term(uint64_t term) {
  wire::etcd::Header header;
  header.cluster_id = 7;
  header.raft_term = term;
  return header;
}

// A member that had just installed a snapshot said an older term, or 0: "etcd has begun anew", and PostgreSQL was
// stopped.
TEST(RaftTerm, goes_back_only_by_the_answers_to_writes) {
  Endpoints endpoints({net::parse_url("http://127.0.0.1:1").value()});
  EXPECT_TRUE(endpoints.check(0, of_term(5), Backing::quorum, {0, 0}));
  EXPECT_TRUE(endpoints.check(0, of_term(0), Backing::quorum, {5, 0})) << "its data is of now";
  EXPECT_EQ(endpoints.raft_term(), 5u);
  EXPECT_FALSE(endpoints.check(0, of_term(2), Backing::memory, {5, 0})) << "perhaps cut off";
  EXPECT_FALSE(endpoints.check(0, of_term(2), Backing::lease, {5, 0}));
  EXPECT_TRUE(endpoints.check(0, of_term(2), Backing::lease, {5, 0}, true))
      << "nobody else answers: the proof that follows tells";
  EXPECT_EQ(endpoints.raft_term(), 5u);
  EXPECT_TRUE(endpoints.check(0, of_term(4), Backing::log_entry, {5, 0}))
      << "etcd notes the term a moment after its answer";
  EXPECT_TRUE(endpoints.check(0, of_term(5), Backing::log_entry, {5, 0}));
  EXPECT_TRUE(endpoints.check(0, of_term(4), Backing::log_entry, {5, 0}));
  EXPECT_EQ(endpoints.raft_term(), 5u);
  EXPECT_TRUE(endpoints.check(0, of_term(4), Backing::log_entry, {5, 0}));
  EXPECT_EQ(endpoints.raft_term(), 4u) << "restored with the same addresses and a raised revision: it has begun anew";
}

// The revision and the term decreased at different times. The second reset stopped the primary that had just recovered.
TEST(RaftTerm, decreases_together_with_the_revision) {
  Endpoints endpoints({net::parse_url("http://127.0.0.1:1").value()});
  const auto answer = [&](uint64_t term, int64_t revision, Backing backing, Progress before) {
    wire::etcd::Header header = of_term(term);
    header.revision = revision;
    return endpoints.check(0, header, backing, before).has_value();
  };
  EXPECT_TRUE(answer(5, 900, Backing::quorum, {}));
  EXPECT_TRUE(answer(4, 899, Backing::quorum, {4, 890})) << "a delayed answer";
  EXPECT_FALSE(answer(2, 1, Backing::memory, endpoints.progress())) << "a member that is behind";
  EXPECT_EQ(endpoints.raft_term(), 5U);
  EXPECT_TRUE(answer(2, 1, Backing::quorum, endpoints.progress()));
  EXPECT_EQ(endpoints.raft_term(), 2U);
  EXPECT_TRUE(answer(2, 1, Backing::lease, endpoints.progress()));
}

TEST(EtcdHealth, names_what_an_operator_should_know) {
  EXPECT_TRUE(ends_renewed_leases("3.4.23"));
  EXPECT_TRUE(ends_renewed_leases("3.3.25"));
  EXPECT_TRUE(ends_renewed_leases("3.5.9"));
  EXPECT_FALSE(ends_renewed_leases("3.4.31"));
  EXPECT_FALSE(ends_renewed_leases("3.5.13"));
  EXPECT_FALSE(ends_renewed_leases("3.6.0-rc.1"));
  EXPECT_FALSE(ends_renewed_leases(""));

  MemberReport one{"etcd1", "http://10.0.0.1:2379", "3.5.16", 900, 100, 1000, false};
  MemberReport two{"etcd2", "http://10.0.0.2:2379", "3.5.16", 901, 810, 1000, false};
  EXPECT_EQ(judge({one}), model::Conditions());
  EXPECT_EQ(judge({}), model::Conditions());
  model::Conditions nearly = judge({one, two});
  ASSERT_EQ(nearly.size(), 1u);
  EXPECT_TRUE(nearly[0].text.starts_with("etcd uses 81 % of its quota (etcd2)")) << nearly[0].text;
  EXPECT_FALSE(nearly[0].degrades());
  one.no_space = true;
  one.version = "3.5.9";
  model::Conditions full = judge({one, two});
  ASSERT_EQ(full.size(), 2u);
  EXPECT_TRUE(full[0].degrades());
  EXPECT_NE(
      full[0].text.find(
          "export ETCDCTL_ENDPOINTS=http://10.0.0.1:2379,http://10.0.0.2:2379; etcdctl compact 901; etcdctl defrag; "
          "etcdctl alarm disarm"),
      std::string::npos)
      << full[0].text;
  EXPECT_FALSE(full[1].degrades());
  EXPECT_TRUE(full[1].text.starts_with("etcd 3.5.9 (etcd1) can revoke renewed leases")) << full[1].text;
}

}  // namespace
}  // namespace pgdba::dcs
