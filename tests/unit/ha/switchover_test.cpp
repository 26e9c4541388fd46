// Planned changes: what the primary and its candidate do, and what poolers have to do with it.
#include "unit/ha/rig.h"

namespace pgdba::ha {
namespace {

// A pooler that was just killed has a key until its lease ends, and says nothing: that is no reason to call it
// off.
TEST(Switchover, goes_on_without_a_pooler_that_says_nothing) {
  Rig a("a");
  expect_story(a, R"(
    p: is there
    b: asked to lead
    > checkpoint: before the switchover, while clients are still served
    > writes switchover draining: switchover to b
    wait 2s
    > stop_pg fast: switchover to b
    > writes switchover stopped: stopped at 0/1040; b may take the lock
  )");
}

// Under load a standby is always some megabytes behind, and a primary that stops sends them first. It was refused half
// of the time.
TEST(Switchover, goes_to_a_standby_that_keeps_up_under_load) {
  Rig a("a");
  a.on("is busy", [](Rig& rig, const std::string&) { rig.load = 1 << 20, rig.behind = 8 << 20; });
  a.on("writes no more", [](Rig& rig, const std::string&) { rig.load = rig.behind = 0; });
  expect_story(a, R"(
    p: is there
    a: is busy
    b: asked to lead
    > checkpoint: before the switchover, while clients are still served
    > writes switchover draining: switchover to b
    a: writes no more
    p: has drained
    > stop_pg fast: switchover to b
    > writes switchover stopped: stopped at 0/3201040; b may take the lock
  )");
}

TEST(Switchover, is_refused_when_the_standby_would_not_catch_up) {
  Rig a("a");
  a.on("is busy, and no standby keeps up", [](Rig& rig, const std::string&) { rig.load = rig.behind = 1 << 20; });
  a.on("falls behind", [](Rig& rig, const std::string&) { rig.behind += 900 << 20; });
  a.run("a: is busy, and no standby keeps up\na: falls behind\nb: asked to lead");
  EXPECT_FALSE(a.etcd.switchover);
  a.run("wait 3s");
  ASSERT_TRUE(a.etcd.switchover);
  EXPECT_TRUE(a.etcd.switchover->value.refused);
  EXPECT_NE(a.etcd.switchover->value.reason.find(
                "has not caught up in 3 s: try again when it has caught up, or under a lower write load"),
            std::string::npos)
      << a.etcd.switchover->value.reason;
}

// The operator's request stands, so it begins anew.
TEST(Switchover, is_called_off_when_transactions_last_too_long) {
  Rig a("a");
  expect_story(a, R"(
    p: is there
    b: asked to lead
    > checkpoint: before the switchover, while clients are still served
    > writes switchover draining: switchover to b
    p: holds
    wait 2s
    > writes switchover aborted: transactions were still open after the grace period, through pooler p
    > checkpoint: before the switchover, while clients are still served
    > writes switchover draining: switchover to b
  )");
}

void request_terminating_switchover(Rig& rig) {
  rig.on("asked to lead, terminating clients", [](Rig& target, const std::string& who) {
    target.events.at("asked to lead")(target, who);
    target.etcd.failover->value.terminate_clients = true;
  });
  rig.run("p: is there\nb: asked to lead, terminating clients\np: holds");
}

TEST(Switchover, waits_for_a_pooler_that_is_slow_to_terminate_its_clients) {
  Rig a("a");
  request_terminating_switchover(a);
  expect_story(a, R"(
    wait 4s
    p: has drained
    > stop_pg fast: switchover to b
    > writes switchover stopped: stopped at 0/1040; b may take the lock
  )");
}

TEST(Switchover, terminates_the_transactions_that_a_pooler_leaves_open) {
  Rig a("a");
  request_terminating_switchover(a);
  expect_story(a, R"(
    wait 5s
    > stop_pg fast: switchover to b
    > writes switchover stopped: stopped at 0/1040; b may take the lock
  )");
}

// One open transaction stalled all other clients for as long as it lasted, and the primary moved long after the command
// had failed.
TEST(Switchover, is_given_up_when_transactions_outlast_three_drains) {
  Rig a("a");
  a.run("p: is there\nb: asked to lead");
  for (int drain = 0; drain < 3; ++drain) {
    ASSERT_EQ(a.etcd.switchover->value.state, model::Switchover::State::draining) << drain;
    const model::Revision began = a.etcd.switchover->mod;
    a.run("p: holds");
    while (a.etcd.switchover->mod == began) a.step();
    a.run("p: is there");
  }
  a.run("wait 5s");
  EXPECT_EQ(a.etcd.switchover->value.state, model::Switchover::State::aborted);
  EXPECT_FALSE(a.etcd.failover->value.present());
  EXPECT_EQ(a.given["stop_pg"], 0);
}

// S1, H2. An offer outlived an outage of etcd, and a restart that had been asked for meanwhile started the primary
// under it.
TEST(Switchover, an_offer_is_taken_back_before_a_restart_too) {
  Rig a("a");
  a.on("is being restarted", [](Rig& rig, const std::string& who) {
    rig.events.at("restart asked")(rig, who);
    while (rig.view.pg.process != model::PgProcess::stopped) rig.step();
    model::Switchover offer;
    offer.state = model::Switchover::State::stopped;
    offer.from = who;
    offer.to = "b";
    offer.term = 1;
    rig.put(rig.etcd.switchover, offer);
  });
  a.run("a: is being restarted\nwait 3s");
  EXPECT_EQ(a.view.pg.process, model::PgProcess::running);
  EXPECT_EQ(a.etcd.switchover->value.state, model::Switchover::State::aborted);
}

// Transactions had two seconds, whatever switchover_drain_timeout of the pooler said.
TEST(Switchover, waits_for_transactions_as_long_as_the_poolers_want) {
  Rig a("a");
  a.view.drain_timeout = 5s;
  expect_story(a, R"(
    p: is there
    b: asked to lead
    > checkpoint: before the switchover, while clients are still served
    > writes switchover draining: switchover to b
    p: holds
    wait 3s
    p: has drained
    > stop_pg fast: switchover to b
    > writes switchover stopped: stopped at 0/1040; b may take the lock
  )");
  EXPECT_GE(a.etcd.switchover->value.hold_ms, 5000);
}

TEST(Switchover, counts_the_time_of_transactions_from_the_end_of_the_notice) {
  Rig a("a");
  a.put(a.etcd.poolers, "p", model::PoolerRecord{});
  a.put(a.etcd.failover, model::FailoverRequest{"", "b", {}});
  for (int i = 0; i < 100 && !a.etcd.switchover; ++i) a.step();
  ASSERT_TRUE(a.etcd.switchover);
  const BootTime published = a.view.now;
  EXPECT_EQ(a.etcd.switchover->value.notice_ms, 200);
  a.put(a.etcd.poolers, "p", model::PoolerRecord{.state = model::PoolerRecord::State::holding});
  while (a.etcd.switchover->value.state == model::Switchover::State::draining && a.view.now < published + 5s) a.step();
  EXPECT_EQ(a.etcd.switchover->value.state, model::Switchover::State::aborted);
  EXPECT_GT(a.view.now - published, 2150ms);
}

// A new agent lets commits wait briefly (Y3). Told to stop just then, it left them so: the drain ended them with
// an unknown outcome.
TEST(Switchover, releases_the_commits_that_its_drain_waits_for) {
  for (const std::string order : {"a: told to stop", "a: restart asked"}) {
    Rig a("a");
    a.run("p: is there\n" + order + "\np: holds");
    ASSERT_EQ(a.etcd.switchover->value.state, model::Switchover::State::draining);
    const model::SyncNames names = a.view.pg.loaded->sync_names;
    a.view.pg.on_disk.sync_names.names = a.view.pg.loaded->sync_names.names = {std::string(model::kSyncPlaceholder)};
    for (int i = 0; i < 30 && a.view.pg.loaded && a.view.pg.loaded->sync_names != names; ++i) a.step();
    EXPECT_EQ(a.given["stop_pg"], 0) << order;
    EXPECT_EQ(a.view.pg.on_disk.sync_names, names) << order;
  }
}

// The agent's service is killed when it does not end in time.
TEST(Switchover, of_an_agent_that_ends_does_not_wait_so_long) {
  Rig a("a");
  a.view.drain_timeout = 60s;
  expect_story(a, R"(
    p: is there
    a: told to stop
    > checkpoint: before handing over, while clients are still served
    > writes switchover draining: switchover to b
    p: holds
    wait 2s
    > stop_pg fast: switchover to b
    > writes switchover stopped: stopped at 0/1040; b may take the lock
  )");
}

// Its own transaction is answered before the watch shows the key. A leader that takes it for one of an agent before it
// calls it off.
TEST(Switchover, is_known_to_the_leader_that_has_published_it) {
  Rig a("a");
  a.on("asked to lead, and the watch lags", [](Rig& rig, const std::string& to) {
    rig.put(rig.etcd.failover, model::FailoverRequest{"", to, {}});
    rig.put(rig.etcd.poolers, "p", model::PoolerRecord{});
    while (!rig.etcd.switchover) rig.step();
    rig.watch_lags = true;
    for (int i = 0; i < 5; ++i) rig.step();
    rig.watch_lags = false;
  });
  expect_story(a, R"(
    b: asked to lead, and the watch lags
    > checkpoint: before the switchover, while clients are still served
    > writes switchover draining: switchover to b
  )");
}

// The shutdown checkpoint is when fsync errors surface: how far such a disk tells that it goes proves nothing (H4).
TEST(Switchover, offers_no_position_after_a_panic) {
  Rig a("a");
  a.panics = true;
  expect_story(a, R"(
    b: asked to lead
    > checkpoint: before the switchover, while clients are still served
    > writes switchover draining: switchover to b
    > stop_pg fast: switchover to b
    > mark_novote: PostgreSQL exited with a WAL-related PANIC
    > writes switchover aborted: the candidate did not take over
    > writes suspect a: allowing the voters to elect a new leader
    wait 4s
    > writes no leader: PostgreSQL exited with a WAL-related PANIC: releasing the leader lock
    > configures commits wait, no clients: local WAL may be incomplete: an election is required
    > start_pg as standby: local WAL may be incomplete: an election is required
  )");
}

// Member a stops and offers the lock before it has confirmed the new data directory of b.
bool unconfirmed_copy_takes_lock(uint64_t missing_bytes, uint32_t missing_timelines) {
  Rig b("b");
  b.on("offers the lock", [&](Rig& rig, const std::string& leader) {
    rig.view.pg.novote = rig.view.pg.fresh_copy = true;
    rig.etcd.term->value.timeline += missing_timelines;
    model::Switchover offer;
    offer.state = model::Switchover::State::stopped;
    offer.from = leader;
    offer.to = rig.self;
    offer.term = rig.etcd.term->value.term;
    offer.shutdown_lsn = Lsn{rig.end.bytes + missing_bytes};
    rig.put(rig.etcd.switchover, offer);
  });
  b.run("a: offers the lock");
  const bool leads = b.etcd.leader->value == "b";
  EXPECT_EQ(b.view.pg.novote, !leads);
  return leads;
}

TEST(Switchover, confirms_a_new_copy_that_has_the_shutdown_record) {
  EXPECT_TRUE(unconfirmed_copy_takes_lock(0, 0));
  EXPECT_FALSE(unconfirmed_copy_takes_lock(1, 0));
  EXPECT_FALSE(unconfirmed_copy_takes_lock(0, 1));
}

// A restart of the primary is a switchover from this member to itself: clients of a pooler wait, and see no error.
TEST(Switchover, to_itself_is_a_restart) {
  Rig a("a");
  expect_story(a, R"(
    p: is there
    a: restart asked
    > checkpoint: before the restart, while clients are still served
    > writes switchover draining: switchover to a
    p: has drained
    > stop_pg fast: restart requested
    > configures commits wait, no clients: restart requested
    > start_pg as primary: restart requested
    > answer 1 restarted successfully: PostgreSQL was restarted
    > configures 1 of b,c confirms commits, clients: synchronous_standby_names
    > writes switchover aborted: the restart has finished
  )");
  EXPECT_EQ(a.etcd.switchover->value.notice_ms, 0) << "it would be taken from the time that transactions have";
}

TEST(Restart, is_answered_by_what_became_of_the_start) {
  for (const bool fails : {false, true}) {
    Rig b("b");
    if (fails) b.failing = {"start_pg"};
    b.run("b: restart asked");
    EXPECT_EQ(b.given["answer"], 1);
    EXPECT_EQ(b.answered, fails ? "restart failed: Input/output error" : "restarted successfully");
  }
}

// It was carried out minutes later, when nobody expected it any more.
TEST(Restart, is_not_done_when_nobody_waits_for_it_any_more) {
  for (const bool given_up : {true, false}) {
    Rig a("a");
    a.on("settings cannot be read", [](Rig& rig, const std::string&) { rig.view.pg.loaded.reset(); });
    a.on("settings can be read", [](Rig& rig, const std::string&) { rig.view.pg.loaded = rig.view.pg.on_disk; });
    a.on("gives up", [](Rig& rig, const std::string&) { rig.view.requests.clear(); });
    a.run("a: settings cannot be read\na: restart asked");
    EXPECT_EQ(a.given["stop_pg"], 0);
    if (given_up) a.run("operator: gives up");
    a.run("a: settings can be read");
    EXPECT_EQ(a.given["stop_pg"], given_up ? 0 : 1);
  }
}

}  // namespace
}  // namespace pgdba::ha
