// `restart --pending` never restarted the leader where each switchover was aborted, and did not look whether it still
// led when its turn came. Three members of a fake REST API on this machine.
#include <gtest/gtest.h>
#include <unistd.h>

#include <filesystem>

#include "base/text.h"
#include "net/http_server.h"
#include "ops/operations.h"
#include "wire/patroni_rest.h"

namespace pgdba::ops {
namespace {

struct SilentProgress : Progress {
  void say(std::string_view) const override {}
  void warn(std::string_view) const override {}
  void failure(const Failure&) const override {}
  void phase(std::string_view) override {}
  void restart_clock() override {}
  double elapsed_seconds() const override { return 0; }
  bool interactive() const override { return false; }
  Outcome<void> confirm(const std::string&) const override { return {}; }
  std::optional<std::string> ask(const std::string&, bool) const override { return {}; }
  void assume_yes() override {}
  bool dry_run() const override { return false; }
  void plan(std::string_view) const override {}
};

struct Restart : ::testing::Test {
  struct Member {
    WallTime started;
    bool pending = true;
    std::unique_ptr<net::HttpServer> server;
  };
  // Does not exist, so the registry is empty.
  std::string directory = std::filesystem::temp_directory_path() / ("pgdba-no-registry-" + std::to_string(::getpid()));
  SilentProgress progress;
  Context context{progress, client::Registry(directory), {}};
  std::map<std::string, Member> members;
  std::string leader = "a";
  std::vector<std::string> restarted;
  int switchovers = 0;
  bool standby_cluster = false;  // it has no unlogged rows, so its switchover needs no SQL
  std::function<void(const std::string&)> after_restart = [](const std::string&) {};
  MembersOptions options;

  void SetUp() override {
    std::vector<std::string> urls;
    for (const char* name : {"a", "b", "c"}) {
      Member& member = members[name];
      member.started = context.loop.wall_now() - std::chrono::hours(1);
      auto handler = [this, name = std::string(name)](const net::Request& request, const net::PeerAddress&) {
        return answer(name, request);
      };
      member.server = std::make_unique<net::HttpServer>(context.loop, net::HttpServerOptions{}, handler);
      auto listen = [](net::HttpServer& server, BootTime deadline) -> Task<void> {
        EXPECT_TRUE(co_await server.listen("127.0.0.1", 0, deadline));
      };
      const BootTime deadline = context.loop.after(5s);
      ASSERT_TRUE(context.loop.run_blocking(listen(*member.server, deadline), deadline));
      urls.push_back("http://127.0.0.1:" + std::to_string(member.server->port()));
    }
    options.target.patroni_url = join(urls, ",");
    options.pending = true;
    options.timeout_s = 5;
  }

  wire::NodeStatus status(const std::string& name) const {
    wire::NodeStatus out;
    out.name = name;
    out.scope = "demo";
    out.state = model::PgState::running;
    out.timeline = 1;
    out.postmaster_start_time = members.at(name).started;
    out.pending_restart = members.at(name).pending;
    if (out.pending_restart) out.pending_restart_reason["shared_buffers"] = {"100", "200"};
    out.cluster_unlocked = leader.empty();
    out.role = name == leader ? model::Role::primary : model::Role::replica;
    if (name == leader && standby_cluster) out.role = model::Role::standby_leader;
    if (name == leader && !standby_cluster) {
      out.primary = wire::PrimaryXlog{Lsn{100}};
    } else {
      out.replica = wire::ReplicaXlog{Lsn{100}, Lsn{100}, std::nullopt, false};
      out.replication_state = "streaming";
    }
    return out;
  }

  wire::ClusterReport report() const {
    wire::ClusterReport out;
    out.scope = "demo";
    for (const auto& [name, member] : members) {
      wire::MemberReport one;
      one.name = name;
      one.role = name != leader ? "replica" : standby_cluster ? "standby_leader" : "leader";
      one.state = name == leader ? "running" : "streaming";
      out.members.push_back(one);
    }
    return out;
  }

  Task<net::Response> answer(std::string name, const net::Request& request) {
    net::Response out;
    if (request.target == "/patroni") {
      out.body = wire::format_status_answer(status(name));
    } else if (request.target == "/cluster") {
      out.body = wire::format_cluster_answer(report());
    } else if (request.target == "/history") {
      out.body = "[]";
    } else if (request.target == "/switchover") {
      ++switchovers;
      out.status = 503;
      out.body = "Switchover failed";
    } else if (!members[name].pending) {
      out.status = 503;
      out.body = "restart conditions are not satisfied";
    } else {
      restarted.push_back(name);
      members[name].started += std::chrono::minutes(1);
      members[name].pending = false;
      after_restart(name);
    }
    co_return out;
  }
};

TEST_F(Restart, ALeaderThatCannotBeSwitchedAwayFromRestartsInPlace) {
  standby_cluster = true;
  auto done = restart(context, options);
  ASSERT_TRUE(done) << done.error().text;
  EXPECT_EQ(switchovers, 1);
  EXPECT_EQ(join(restarted, " "), "b c a");
}

TEST_F(Restart, ALeaderWhoseUnloggedTablesCannotBeCheckedRestartsInPlace) {
  auto done = restart(context, options);
  ASSERT_TRUE(done) << done.error().text;
  EXPECT_EQ(switchovers, 0);
  EXPECT_EQ(join(restarted, " "), "b c a");
}

TEST_F(Restart, ALeaderThatHasFailedMeanwhileIsLeftAlone) {
  after_restart = [this](const std::string& name) {
    if (name != "c") return;
    leader = "b";
    members["a"].pending = false;  // it came back as a standby, with the new settings
  };
  auto done = restart(context, options);
  ASSERT_TRUE(done) << done.error().text;
  EXPECT_EQ(switchovers, 0);
  EXPECT_EQ(join(restarted, " "), "b c");
}

TEST_F(Restart, WithoutALeaderItEndsHalfDone) {
  after_restart = [this](const std::string& name) {
    if (name == "c") leader.clear();
  };
  options.timeout_s = 0.5;
  auto done = restart(context, options);
  ASSERT_FALSE(done);
  EXPECT_EQ(done.error().exit, Exit::partly);
  EXPECT_EQ(done.error().text, "the cluster has no leader");
  EXPECT_EQ(switchovers, 0);
}

}  // namespace
}  // namespace pgdba::ops
