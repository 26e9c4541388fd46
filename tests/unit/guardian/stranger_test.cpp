// A postmaster that somebody else has started, under a guardian that only watches it (G7).
#include <gtest/gtest.h>

#include <memory>

#include "guardian/client.h"
#include "unit/guardian/scratch.h"
#include "unit/timing.h"

namespace pgdba::guardian {
namespace {

using namespace test;

class Stranger : public testing::Test {
 protected:
  void SetUp() override {
    Output initdb = run({kBin + "/initdb", "-D", data_, "--no-sync", "-A", "trust", "-U", "postgres",
                         "--locale=C.UTF-8", "-E", "UTF8"});
    ASSERT_EQ(initdb.status, 0) << initdb.text;
    std::ofstream(data_ + "/postgresql.conf", std::ios::app)
        << "fsync=off\nshared_buffers=1MB\nlisten_addresses=''\nunix_socket_directories='" << scratch_.path << "'\n";
    postmaster_ = std::make_unique<Program>(std::vector<std::string>{kBin + "/postgres", "-D", data_});
    ASSERT_TRUE(wait_until(20s, [&] { return psql("create table t (i int)").status == 0; }));
  }

  void attend() {
    auto launched = guard_.launch({.data_dir = data_,
                                   .log_file = scratch_.path + "/log",
                                   .command = {},
                                   .attend = postmaster_->pid(),
                                   .primary = true});
    ASSERT_TRUE(launched) << launched.error().text;
    ASSERT_TRUE(wait_until(20s, [&] { return guard_.status().state == State::ready; })) << guard_.status().problem;
    ASSERT_TRUE(guard_.go());
    ASSERT_TRUE(wait_until(20s, [&] { return guard_.status().state == State::running; }));
    ASSERT_EQ(guard_.status().postmaster_pid, postmaster_->pid());
  }
  std::vector<std::string> psql_command(const std::string& sql) {
    return {kBin + "/psql", "-XAtq",    "-v", "ON_ERROR_STOP=1", "-h", scratch_.path,
            "-U",           "postgres", "-d", "postgres",        "-c", sql};
  }
  Output psql(const std::string& sql) { return run(psql_command(sql)); }
  void expect_all_dead(Duration within) {
    ASSERT_TRUE(wait_until(within, [&] { return guard_.status().state == State::all_dead; }));
    EXPECT_TRUE(processes_below(data_).empty());
    EXPECT_TRUE(std::filesystem::exists(data_ + "/standby.signal"));
    EXPECT_FALSE(std::filesystem::exists(data_ + "/postmaster.pid"));
  }

  Scratch scratch_;
  std::string data_ = scratch_.path + "/data";
  std::unique_ptr<Program> postmaster_;
  Client guard_{Settings{.page = scratch_.path + "/page"}};
};

TEST_F(Stranger, GoesOnUntilTheDeadlineAndNotLonger) {
  Program busy(psql_command("insert into t select 1 from pg_sleep(1); select 'went on'"));
  ASSERT_TRUE(wait_until(
      20s, [&] { return psql("select count(*) from pg_stat_activity where wait_event = 'PgSleep'").text == "1\n"; }));
  attend();
  EXPECT_EQ(busy.wait().text, "went on\n") << "a session of before was interrupted";
  Program late(psql_command("insert into t select 2 from pg_sleep(20)"));
  ASSERT_TRUE(wait_until(
      20s, [&] { return psql("select count(*) from pg_stat_activity where wait_event = 'PgSleep'").text == "1\n"; }));
  guard_.set_deadline(now() + 100ms, {});
  expect_all_dead(2s);
  EXPECT_TRUE(guard_.status().killed_by_deadline);
  EXPECT_NE(late.wait().status, 0);
}

// Its backends are not descendants of the guardian: without a search by directory and program, they kept committing.
TEST_F(Stranger, NobodyCommitsAfterItsPostmasterWasKilled) {
  attend();
  std::vector<std::unique_ptr<Program>> busy;
  for (int i = 0; i < 5; ++i)
    busy.push_back(std::make_unique<Program>(psql_command("insert into t select 1 from pg_sleep(60)")));
  ASSERT_TRUE(wait_until(
      30s, [&] { return psql("select count(*) from pg_stat_activity where wait_event = 'PgSleep'").text == "5\n"; }));
  const BootTime killed_at = now();
  kill(postmaster_->pid(), SIGKILL);
  expect_all_dead(20s);
  test::record_time("unit.guardian_kills_adopted_backends", now() - killed_at);
  EXPECT_FALSE(guard_.status().told_to_stop);
  for (auto& one : busy) EXPECT_NE(one->wait().status, 0);
}

TEST_F(Stranger, StopsFastAndClean) {
  attend();
  guard_.stop_fast(now() + 10s);
  expect_all_dead(10s);
  EXPECT_TRUE(guard_.status().told_to_stop);
  EXPECT_NE(run({kBin + "/pg_controldata", "-D", data_}).text.find("shut down\n"), std::string::npos);
}

// What the state costs, and why it is shown as a restart that is due: nothing ties such a server to its guardian's
// life.
TEST_F(Stranger, OutlivesAGuardianThatIsKilledAndGetsAnother) {
  attend();
  kill(guard_.status().guardian_pid, SIGKILL);
  ASSERT_TRUE(wait_until(20s, [&] { return !guard_.status().guardian_alive; }));
  EXPECT_EQ(psql("select 1").status, 0);
  attend();
  guard_.kill();
  expect_all_dead(20s);
}

TEST_F(Stranger, IsLeftAloneWhenNobodySaysGo) {
  ASSERT_TRUE(guard_.launch({.data_dir = data_,
                             .log_file = scratch_.path + "/log",
                             .command = {},
                             .attend = postmaster_->pid(),
                             .primary = true}));
  ASSERT_TRUE(wait_until(20s, [&] { return guard_.status().state == State::ready; }));
  guard_.kill();
  ASSERT_TRUE(wait_until(20s, [&] { return guard_.status().state == State::refused; }));
  EXPECT_EQ(psql("select 1").status, 0);
  EXPECT_FALSE(std::filesystem::exists(data_ + "/standby.signal")) << "its owner's next start would be read-only";
}

}  // namespace
}  // namespace pgdba::guardian
