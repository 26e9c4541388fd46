// The format of etcd's keys, asked for while etcd comes up: a store of fakes.
#include "agent/stored_format.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <cstdio>
#include <deque>
#include <filesystem>
#include <fstream>
#include <sstream>

#include "net/log.h"

namespace pgdba::agent {
namespace {

struct FakeStore : dcs::Store {
  std::deque<Error> fails;  // the next readings
  dcs::Range now;
  uint64_t foreign = 0;
  int writes = 0;

  Task<Result<dcs::Range>> range_prefix(std::string, dcs::Read, BootTime) override {
    if (foreign != 0) co_return fail(Errc::conflict, "the endpoints now belong to a different etcd cluster");
    if (fails.empty()) co_return now;
    Error next = std::move(fails.front());
    fails.pop_front();
    co_return std::unexpected(std::move(next));
  }
  Task<Result<dcs::TxnResult>> txn(dcs::Txn, BootTime) override {
    ++writes;
    co_return fail(Errc::unavailable, "takes no writes");
  }
  Task<Result<dcs::LeaseGrant>> lease_grant(std::chrono::seconds, BootTime) override {
    co_return fail(Errc::bug, "not here");
  }
  Task<Result<dcs::KeepAlive>> lease_keepalive(int64_t, BootTime) override { co_return fail(Errc::bug, "not here"); }
  Task<Result<dcs::Header>> lease_revoke(int64_t, BootTime) override { co_return fail(Errc::bug, "not here"); }
  std::unique_ptr<dcs::Watch> watch(std::string, int64_t) override { return nullptr; }
  Task<Result<std::vector<dcs::Member>>> members(BootTime) override { co_return fail(Errc::bug, "not here"); }
  uint64_t foreign_cluster() const override { return foreign; }
  void accept_cluster(uint64_t id) override {
    EXPECT_EQ(id, foreign);
    foreign = 0;
  }
  uint64_t raft_term() const override { return 1; }
  bool no_space() const override { return false; }
  const model::Conditions& findings() const override { return nothing; }
  model::Conditions nothing;
};

struct StoredFormat : ::testing::Test {
  net::Loop loop;
  FakeStore store;
  bool stopping = false;
  std::optional<Result<void>> known;

  void settle() {
    auto body = [](StoredFormat& t) -> Task<void> {
      t.known = co_await settle_etcd_format(t.loop, t.store, "/s/x/", t.stopping);
    };
    EXPECT_TRUE(loop.run_blocking(body(*this), loop.after(5s)));
  }
};

// Agents that had started while etcd had no quorum waited for ever after it was restored: the id that they had seen was
// gone.
TEST_F(StoredFormat, an_etcd_that_was_restored_meanwhile_is_accepted) {
  store.foreign = 9;
  settle();
  EXPECT_TRUE(known && *known);
  EXPECT_EQ(store.foreign, 0u);
  EXPECT_EQ(store.writes, 1);
}

// "waiting for etcd" was all that an agent with a wrong password said.
TEST_F(StoredFormat, the_log_says_why_etcd_does_not_answer) {
  const std::string path =
      std::filesystem::temp_directory_path() / ("pgdba-stored-format-" + std::to_string(::getpid()));
  log::Options options;
  options.to_stderr = false;
  options.path = path;
  ASSERT_TRUE(log::init(options));
  const Error refused{Errc::denied, "authentication failed, invalid user ID or password"};
  store.fails = {{Errc::unavailable, "connection refused"}, refused, refused};
  settle();
  log::flush();
  (void)log::init({});
  std::stringstream text;
  text << std::ifstream(path).rdbuf();
  std::remove(path.c_str());
  EXPECT_TRUE(known && *known);
  EXPECT_NE(text.str().find("waiting for etcd: connection refused"), std::string::npos) << text.str();
  const size_t first = text.str().find("waiting for etcd: " + refused.text);
  ASSERT_NE(first, std::string::npos) << text.str();
  EXPECT_EQ(text.str().find(refused.text, first + 20), std::string::npos) << "once for each reason: " << text.str();
}

TEST_F(StoredFormat, a_newer_format_is_refused_and_nothing_is_written) {
  dcs::KeyValue key;
  key.key = "/s/x/pgdba/format";
  key.value = "99";
  store.now.kvs = {key};
  settle();
  ASSERT_TRUE(known && !*known);
  EXPECT_NE(known->error().text.find("/s/x/pgdba/format has format 99"), std::string::npos) << known->error().text;
  EXPECT_EQ(store.writes, 0);
}

TEST_F(StoredFormat, who_is_told_to_stop_does_not_wait) {
  stopping = true;
  store.fails = {{Errc::unavailable, "connection refused"}};
  settle();
  EXPECT_TRUE(known && *known);
  EXPECT_EQ(store.fails.size(), 1u);
}

}  // namespace
}  // namespace pgdba::agent
