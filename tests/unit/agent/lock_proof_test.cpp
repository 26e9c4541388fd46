// The proof of the lock against a real etcd, with room and without.
#include "agent/lock_proof.h"

#include <gtest/gtest.h>

#include "dcs/etcd.h"
#include "unit/dcs/etcd_cluster.h"

namespace pgdba::agent {
namespace {

constexpr const char* kDemo = "/service/demo/";

// etcd before 3.4.20 and 3.5.7: full, it refuses every transaction.
class OldAndFull final : public dcs::Store {
 public:
  explicit OldAndFull(dcs::Store& store) : store_(store) {}
  Task<Result<dcs::Range>> range_prefix(std::string prefix, dcs::Read read, BootTime deadline) override {
    return store_.range_prefix(std::move(prefix), read, deadline);
  }
  Task<Result<dcs::TxnResult>> txn(dcs::Txn, BootTime) override {
    co_return fail(Errc::timeout, "etcdserver: mvcc: database space exceeded");
  }
  Task<Result<dcs::LeaseGrant>> lease_grant(std::chrono::seconds ttl, BootTime deadline) override {
    return store_.lease_grant(ttl, deadline);
  }
  Task<Result<dcs::KeepAlive>> lease_keepalive(int64_t id, BootTime deadline) override {
    return store_.lease_keepalive(id, deadline);
  }
  Task<Result<dcs::Header>> lease_revoke(int64_t id, BootTime deadline) override {
    return store_.lease_revoke(id, deadline);
  }
  std::unique_ptr<dcs::Watch> watch(std::string prefix, int64_t after) override {
    return store_.watch(std::move(prefix), after);
  }
  Task<Result<std::vector<dcs::Member>>> members(BootTime deadline) override { return store_.members(deadline); }
  uint64_t foreign_cluster() const override { return 0; }
  void accept_cluster(uint64_t) override {}
  uint64_t raft_term() const override { return store_.raft_term(); }
  bool no_space() const override { return true; }
  const model::Conditions& findings() const override { return store_.findings(); }

 private:
  dcs::Store& store_;
};

struct LockProofTest : testing::Test {
  net::Loop loop;
  dcs::EtcdCluster etcd{loop, 1};
  std::unique_ptr<dcs::Store> store;

  Task<LockProof> prove(dcs::Store& with, ha::ProveLock lock) {
    auto proof = co_await prove_lock(with, kDemo, lock, loop.after(5s));
    EXPECT_TRUE(proof) << (proof ? "" : proof.error().text);
    co_return proof.value_or(LockProof());
  }
  Task<int64_t> revision_of_beat() {
    auto range =
        co_await store->range_prefix(std::string(kDemo) + "pgdba/beat", dcs::Read::linearizable, loop.after(5s));
    co_return range && !range->kvs.empty() ? range->kvs[0].mod : 0;
  }
  Task<void> raise_alarm() {
    auto members = co_await store->members(loop.after(5s));
    net::HttpClient client(loop);
    net::Request request;
    request.method = "POST";
    request.body =
        R"({"action":"ACTIVATE","alarm":"NOSPACE","memberID":")" + std::to_string(members.value().at(0).id) + "\"}";
    net::Url url = net::parse_url(etcd.url(0) + "/v3/maintenance/alarm").value();
    auto raised = co_await client.request(url, request, loop.after(5s));
    EXPECT_TRUE(raised && raised->status == 200);
  }
};

// Every primary stopped when etcd was full.
TEST_F(LockProofTest, needs_no_put_while_etcd_is_full_and_only_then) {
  auto body = [&]() -> Task<void> {
    EXPECT_TRUE(co_await etcd.ready(loop.after(20s)));
    dcs::EtcdOptions options;
    options.endpoints = etcd.urls();
    store = make_etcd_store(loop, options).value();
    auto lease = co_await store->lease_grant(60s, loop.after(5s));
    EXPECT_TRUE(lease);
    dcs::Txn take({}, {dcs::Op::put(std::string(kDemo) + "leader", "a", lease ? lease->id : 0)});
    auto taken = co_await store->txn(take, loop.after(5s));
    EXPECT_TRUE(taken);
    if (!lease || !taken) co_return;
    const ha::ProveLock ours{lease->id, taken->header.revision, {}};
    const ha::ProveLock theirs{lease->id, taken->header.revision - 1, {}};

    LockProof proof = co_await prove(*store, ours);
    EXPECT_TRUE(proof.succeeded && proof.wrote);
    proof = co_await prove(*store, theirs);
    EXPECT_FALSE(proof.succeeded || proof.key_absent);
    const int64_t beat = co_await revision_of_beat();
    EXPECT_GT(beat, 0);

    co_await raise_alarm();
    proof = co_await prove(*store, ours);
    EXPECT_TRUE(proof.succeeded && !proof.wrote);
    EXPECT_GT(proof.header.raft_term, 0u);
    proof = co_await prove(*store, theirs);
    EXPECT_FALSE(proof.succeeded || proof.key_absent);
    EXPECT_EQ(co_await revision_of_beat(), beat);

    OldAndFull old(*store);
    proof = co_await prove(old, ours);
    EXPECT_TRUE(proof.succeeded && !proof.wrote);
    proof = co_await prove(old, theirs);
    EXPECT_FALSE(proof.succeeded || proof.key_absent);

    EXPECT_TRUE(co_await store->lease_revoke(lease->id, loop.after(5s)));
    for (dcs::Store* each : {store.get(), static_cast<dcs::Store*>(&old)}) {
      proof = co_await prove(*each, ours);
      EXPECT_TRUE(!proof.succeeded && proof.key_absent);
    }
  };
  EXPECT_TRUE(loop.run_blocking(body(), os::boot_now() + 60s));
}

}  // namespace
}  // namespace pgdba::agent
