// Watches on a real etcd of three members: nothing lost, nothing twice, whatever happens to the member in use.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include "dcs/etcd.h"
#include "etcd_cluster.h"
#include "fake_etcd.h"
#include "unit/timing.h"

namespace pgdba::dcs {
namespace {

struct WatchTest : ::testing::Test {
  net::Loop loop;
  EtcdCluster cluster{loop};

  std::unique_ptr<Store> store() {
    EtcdOptions options;
    options.endpoints = cluster.urls();
    return make_etcd_store(loop, options).value();
  }
  void run(Task<void> body, Duration limit = 40s) {
    auto whole = [](EtcdCluster& etcd, Task<void> inner, net::Loop& l) -> Task<void> {
      bool ready = co_await etcd.ready(l.after(15s));
      EXPECT_TRUE(ready) << "etcd did not start";
      if (ready) co_await std::move(inner);
    };
    EXPECT_TRUE(loop.run_blocking(whole(cluster, std::move(body), loop), os::boot_now() + limit));
  }
  BootTime in(Duration d) { return loop.after(d); }

  Task<int64_t> put(Store& dcs, std::string key, std::string value) {
    Txn txn({}, {Op::put(std::move(key), std::move(value))});
    while (true) {
      auto done = co_await dcs.txn(txn, in(2s));
      if (done) co_return done->header.revision;
    }
  }
  // The values of the next `count` puts.
  Task<std::vector<std::string>> values(Watch& watch, size_t count, BootTime deadline) {
    std::vector<std::string> out;
    while (out.size() < count && loop.now() < deadline) {
      auto batch = co_await watch.next(deadline);
      if (!batch) continue;
      for (const KeyEvent& event : batch->events) out.push_back(event.kv.value);
    }
    co_return out;
  }
};

using Values = std::vector<std::string>;

TEST_F(WatchTest, events_in_order_progress_and_the_end) {
  auto body = [&]() -> Task<void> {
    auto dcs = store();
    int64_t start = co_await put(*dcs, "/s/before", "0");
    auto watch = dcs->watch("/s/", start);
    for (int i = 1; i <= 20; ++i) co_await put(*dcs, "/s/k", std::to_string(i));
    co_await put(*dcs, "/t/other", "not ours");
    Txn both({}, {Op::remove("/s/k"), Op::put("/s/l", "21")});
    EXPECT_TRUE(co_await dcs->txn(both, in(10s)));
    std::vector<KeyEvent> events;
    BootTime limit = in(10s);
    while (events.size() < 22 && loop.now() < limit) {
      auto batch = co_await watch->next(limit);
      if (!batch) break;
      for (auto& event : batch->events) events.push_back(event);
    }
    EXPECT_EQ(events.size(), 22u);
    if (events.size() != 22) co_return;
    for (size_t i = 0; i < 20; ++i) EXPECT_EQ(events[i].kv.value, std::to_string(i + 1));
    EXPECT_EQ(events[20].kind, KeyEvent::Kind::remove);
    EXPECT_EQ(events[20].kv.key, "/s/k");
    EXPECT_EQ(events[20].kv.mod, events[21].kv.mod) << "one transaction, one revision";
    // Silence is filled with signs of life.
    auto progress = co_await watch->next(in(10s));
    EXPECT_TRUE(progress && progress->kind == WatchBatch::Kind::progress);
    const BootTime first_reply = watch->last_heard();
    co_await loop.sleep_for(1s);
    test::record_time("unit.watch_progress_age", loop.now() - watch->last_heard());
    for (int i = 0; i < 1000 && watch->last_heard() == first_reply; ++i) co_await loop.sleep_for(10ms);
    EXPECT_GT(watch->last_heard(), first_reply);
    EXPECT_FALSE(watch->endpoint().empty());
    // Its task ends with it, and needs the store no longer.
    watch.reset();
    dcs.reset();
    co_await loop.sleep_for(20ms);
  };
  run(body());
}

TEST_F(WatchTest, a_compacted_revision_is_reported) {
  auto body = [&]() -> Task<void> {
    auto dcs = store();
    int64_t last = 0;
    for (int i = 0; i < 5; ++i) last = co_await put(*dcs, "/s/k", std::to_string(i));
    net::HttpClient client(loop);
    net::Request request;
    request.method = "POST";
    request.body = R"({"revision":")" + std::to_string(last) + R"("})";
    net::Url url = net::parse_url(cluster.url(0) + "/v3/kv/compaction").value();
    auto done = co_await client.request(url, request, in(10s));
    EXPECT_TRUE(done && done->status == 200);
    auto watch = dcs->watch("/s/", last - 3);
    auto batch = co_await watch->next(in(10s));
    EXPECT_TRUE(batch && batch->kind == WatchBatch::Kind::compacted);
    auto after = co_await watch->next(in(100ms));
    EXPECT_TRUE(!after && after.error().code == Errc::cancelled);
  };
  run(body());
}

// kill -9 of the member in use, then of nobody, then SIGSTOP: the stream moves within a second and repeats nothing.
TEST_F(WatchTest, moves_on_when_its_member_dies_or_freezes) {
  auto body = [&]() -> Task<void> {
    auto dcs = store();
    auto writer = store();
    int64_t start = co_await put(*writer, "/s/k", "0");
    auto watch = dcs->watch("/s/", start);
    co_await put(*writer, "/s/k", "1");
    auto got1 = co_await values(*watch, 1, in(10s));
    EXPECT_EQ(got1, (Values{"1"}));
    auto member_of = [&](const std::string& endpoint) {
      for (int i = 0; i < 3; ++i) {
        if (cluster.url(i) == endpoint) return i;
      }
      ADD_FAILURE() << endpoint;
      return 0;
    };
    auto expect_moved = [&](std::string from) -> Task<void> {
      BootTime before = loop.now();
      while (loop.now() - before < 10s && (watch->endpoint().empty() || watch->endpoint() == from)) {
        co_await loop.sleep_for(5ms);
      }
      EXPECT_FALSE(watch->endpoint().empty() || watch->endpoint() == from) << from;
      test::record_time("unit.watch_endpoint_switch", loop.now() - before);
    };
    std::string first = watch->endpoint();
    cluster.kill(member_of(first));
    co_await expect_moved(first);
    co_await put(*writer, "/s/k", "2");
    auto got2 = co_await values(*watch, 1, in(15s));
    EXPECT_EQ(got2, (Values{"2"}));

    cluster.start(member_of(first));
    EXPECT_TRUE(co_await cluster.ready(in(10s)));
    std::string second = watch->endpoint();
    cluster.freeze(member_of(second));
    co_await expect_moved(second);
    co_await put(*writer, "/s/k", "3");
    co_await put(*writer, "/s/k", "4");
    auto got3 = co_await values(*watch, 2, in(15s));
    EXPECT_EQ(got3, (Values{"3", "4"}));
    cluster.thaw(member_of(second));
    co_await loop.sleep_for(300ms);
    auto more = co_await values(*watch, 1, in(500ms));
    EXPECT_TRUE(more.empty());
  };
  run(body());
}

TEST_F(WatchTest, with_nobody_there_it_says_so_and_comes_back) {
  auto body = [&]() -> Task<void> {
    auto dcs = store();
    int64_t start = co_await put(*dcs, "/s/k", "0");
    auto watch = dcs->watch("/s/", start);
    for (int i = 0; i < 3; ++i) cluster.kill(i);
    co_await loop.sleep_for(200ms);
    BootTime before = loop.now();
    Errc last = Errc::bug;
    while (loop.now() - before < 15s) {
      auto batch = co_await watch->next(in(300ms));
      if (!batch && (last = batch.error().code) == Errc::unavailable) break;
    }
    EXPECT_EQ(last, Errc::unavailable);
    for (int i = 0; i < 3; ++i) cluster.start(i);
    EXPECT_TRUE(co_await cluster.ready(in(15s)));
    co_await put(*dcs, "/s/k", "1");
    auto got4 = co_await values(*watch, 1, in(15s));
    EXPECT_EQ(got4, (Values{"1"}));
  };
  run(body());
}

// The agent says "as of this revision I have seen everything" by it.
TEST(WatchProgress, counts_for_what_the_answer_before_it_said) {
  net::Loop loop;
  FakeEtcd old(FakeEtcd::Habit::progress_overtakes);
  auto body = [&]() -> Task<void> {
    EtcdOptions options;
    options.endpoints = {old.url()};
    auto dcs = make_etcd_store(loop, options).value();
    auto watch = dcs->watch("/s/", 10);
    bool seen_event = false;
    int64_t claimed = 0;
    BootTime limit = loop.after(10s);
    while (claimed < 15 && loop.now() < limit) {
      auto batch = co_await watch->next(limit);
      if (!batch) continue;
      if (batch->kind == WatchBatch::Kind::events) seen_event = true;
      if (batch->kind == WatchBatch::Kind::progress) claimed = batch->header.revision;
      EXPECT_TRUE(seen_event || claimed < 12) << "revision 12 is claimed before its event has come";
    }
    EXPECT_TRUE(seen_event);
    EXPECT_EQ(claimed, 15) << "the second answer proves what the first one said";
  };
  EXPECT_TRUE(loop.run_blocking(body(), os::boot_now() + 20s));
}

// From 3.4.38, 3.5.22 and 3.6.2 on. Without a write each watch broke after 0.7 s, and so on.
TEST(WatchProgress, an_idle_watch_stays_where_questions_about_the_future_have_no_answer) {
  net::Loop loop;
  FakeEtcd fresh(FakeEtcd::Habit::no_progress_before_the_start);
  auto body = [&]() -> Task<void> {
    EtcdOptions options;
    options.endpoints = {fresh.url()};
    auto dcs = make_etcd_store(loop, options).value();
    auto watch = dcs->watch("/s/", 10);
    BootTime limit = loop.after(3s);
    while (loop.now() < limit) {
      auto batch = co_await watch->next(limit);
      EXPECT_TRUE(!batch && batch.error().code == Errc::timeout) << (batch ? "news" : batch.error().text);
    }
    EXPECT_EQ(fresh.streams(), 1);
    EXPECT_GT(watch->last_heard(), limit - 2500ms) << "no reply after the watch was created";
    test::record_time("unit.idle_watch_progress_age", loop.now() - watch->last_heard());
  };
  EXPECT_TRUE(loop.run_blocking(body(), os::boot_now() + 20s));
}

}  // namespace
}  // namespace pgdba::dcs
