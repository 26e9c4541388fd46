// The core as a whole on views made by hand: what the simulator does not draw.
#include <gtest/gtest.h>

#include <algorithm>
#include <set>

#include "unit/ha/member.h"

namespace pgdba::ha {
namespace {

bool has(const std::vector<Action>& given, const char* name) {
  return std::any_of(given.begin(), given.end(), [&](const Action& action) { return name_of(action.body) == name; });
}

// What "a" says of itself: on timeline 1, no further than the others.
UpstreamHistory history_of_a() {
  UpstreamHistory history;
  history.from = "a";
  history.system_id = 7;
  history.timeline = 1;
  history.flush_lsn = Lsn{1000};
  history.in_recovery = false;
  return history;
}

void crash(Member& it) {
  it.view.pg.process = model::PgProcess::stopped;
  it.view.pg.all_dead = true;
  it.view.pg.answers.reset();
  it.view.pg.loaded.reset();
  it.view.pg.exit_unexpected = true;
}

TEST(Core, a_start_that_fails_is_not_tried_in_a_tight_loop) {
  Following it;
  for (int i = 0; i < 3; ++i) it.step();
  crash(it);
  it.view.pg.wal_end = model::Position{0, 1, Lsn{1000}};
  it.failing = {"start_pg"};
  UpstreamHistory history = history_of_a();
  for (int i = 0; i < 500; ++i) {  // 10 s
    history.asked_at = it.view.now;
    it.view.upstream = history;
    it.step();
  }
  auto starts = std::count_if(it.given.begin(), it.given.end(), [](const Action& action) { return name_of(action.body) == "start_pg"; });
  EXPECT_GE(starts, 4);
  EXPECT_LE(starts, 12);
}

// A former leader whose WAL went past the fork. What becomes of its data directory is for the settings to say, as in Patroni.
struct Diverged : Following {
  explicit Diverged(Self self) : Following(std::move(self)) {
    cluster.sync->value = model::SyncState{"a", 0, {"c"}};
    cluster.term->value = model::TermRecord{2, "a", "b", "failover", 2};
    cluster.timelines[2] = {model::TimelineRecord{2, "a", "n2", 1, Lsn{500}}, 50, 50, 0};
    cluster.members["a"].value.term = cluster.members["a"].value.ready_term = 2;
    crash(*this);
    view.pg.wal_end = model::Position{0, 1, Lsn{1000}};
  }
  void run(int steps) {
    for (int i = 0; i < steps; ++i) {
      UpstreamHistory history;
      history.from = "a";
      history.system_id = 7;
      history.asked_at = view.now;
      history.term = 2;
      history.timeline = 2;
      history.ends[1] = Lsn{500};
      history.flush_lsn = Lsn{2000};
      history.in_recovery = false;
      view.upstream = history;
      Peer& leader = view.peers["a"];
      leader.asked_at = leader.answered_at = view.now;
      leader.api_answered = leader.is_primary = leader.running = true;
      step();
      if (has(given, "mark_novote")) view.pg.novote = true;
    }
  }
};

TEST(Core, a_data_directory_is_given_up_only_where_the_settings_say_so) {
  struct Row {
    const char* name;
    bool rewind, on_failure, on_diverged;
    bool rewinds, clones;
  };
  const Row rows[] = {
      {"rewind, then a clone", true, true, true, true, true},
      {"rewind, and no clone when it fails", true, false, false, true, false},
      {"no rewind, a clone", false, false, true, false, true},
      {"neither", false, false, false, false, false},
      {"the flag of a rewind that is off", false, true, false, false, false},
  };
  for (const Row& row : rows) {
    Self self = Member::self("b");
    self.use_pg_rewind = row.rewind;
    self.remove_data_on_rewind_failure = row.on_failure;
    self.remove_data_on_diverged_timelines = row.on_diverged;
    Diverged it(self);
    it.failing = {"rewind"};
    it.run(600);
    EXPECT_EQ(has(it.given, "rewind"), row.rewinds) << row.name;
    EXPECT_EQ(has(it.given, "clone"), row.clones) << row.name;
    EXPECT_FALSE(has(it.given, "start_pg")) << row.name;
  }
}

TEST(Core, who_is_listed_by_name_votes_only_after_it_has_caught_up) {
  Following it;
  it.view.pg.novote = true;
  it.cluster.members["a"].value.term = 1;
  for (int i = 0; i < 20; ++i) it.step();
  EXPECT_TRUE(has(it.given, "fetch_history"));
  EXPECT_FALSE(has(it.given, "clear_novote"));
  UpstreamHistory history;
  history.from = "a";
  history.system_id = 7;
  history.asked_at = it.view.now;
  history.term = 1;
  history.timeline = 1;
  history.flush_lsn = Lsn{2000};
  history.in_recovery = false;
  it.view.upstream = history;
  for (int i = 0; i < 20; ++i) it.step();
  EXPECT_FALSE(has(it.given, "clear_novote")) << "it has 1000 of 2000";
  it.view.pg.answers->flush_lsn = Lsn{2000};
  it.step();
  EXPECT_TRUE(has(it.given, "clear_novote"));
}

// A member's lease ended while its initdb ran, and another one made the cluster. What its own initdb left holds
// nothing of anybody's; data of any other origin is never given up because it does not fit.
TEST(Core, only_a_pristine_data_directory_of_another_cluster_is_given_up) {
  for (bool pristine : {true, false}) {
    for (bool led : {true, false}) {
      Following it;
      it.cluster.initialize = {"8", 1, 1, 0};
      it.cluster.sync.reset();
      it.view.pg.pristine = pristine;
      if (!led) it.cluster.leader.reset();
      for (int i = 0; i < 10; ++i) it.step();
      EXPECT_EQ(has(it.given, "exit"), !pristine);
      EXPECT_EQ(has(it.given, "stop_pg"), pristine && led);
      EXPECT_FALSE(has(it.given, "clone")) << "not under a server that runs";
      if (!led || !pristine) continue;
      it.view.pg.process = model::PgProcess::stopped;
      it.view.pg.all_dead = true;
      it.view.pg.answers.reset();
      it.view.pg.loaded.reset();
      for (int i = 0; i < 10; ++i) it.step();
      EXPECT_TRUE(has(it.given, "clone"));
    }
  }
}

TEST(Core, a_pristine_data_directory_does_for_the_next_attempt_to_bootstrap) {
  for (bool pristine : {true, false}) {
    Following it;
    model::ClusterView nothing;
    nothing.revision = 100;
    nothing.cluster_id = 1;
    nothing.raft_term = 1;
    it.cluster = nothing;
    it.view.pg.process = model::PgProcess::stopped;
    it.view.pg.all_dead = true;
    it.view.pg.answers.reset();
    it.view.pg.pristine = pristine;
    for (int i = 0; i < 20; ++i) it.step();
    const bool tries = std::ranges::any_of(it.given, [](const Action& a) { return a.reason == "trying to bootstrap a new cluster"; });
    EXPECT_EQ(tries, pristine);
    EXPECT_FALSE(has(it.given, "init_db"));
  }
}

TEST(Core, a_new_cluster_is_left_to_others_for_as_long_as_configured) {
  Self patient = Member::self("b");
  patient.bootstrap_delay = 10s;
  Following it(patient);
  model::ClusterView nothing;
  nothing.revision = 100;
  nothing.cluster_id = 1;
  nothing.raft_term = 1;
  it.cluster = nothing;
  it.view.pg.data = model::DataDir::empty;
  it.view.pg.control.reset();
  it.view.pg.process = model::PgProcess::stopped;
  it.view.pg.all_dead = true;
  it.view.pg.answers.reset();
  const auto tries = [&] { return std::ranges::any_of(it.given, [](const Action& a) { return a.reason == "trying to bootstrap a new cluster"; }); };
  for (int i = 0; i < 450; ++i) it.step();  // 20 ms each
  EXPECT_FALSE(tries());
  for (int i = 0; i < 100; ++i) it.step();
  EXPECT_TRUE(tries());
}

// The agent was restarted beside a primary that was stopped (SIGSTOP), in pause, and another member led by then.
TEST(Core, a_server_that_does_not_answer_may_be_a_primary_when_its_files_do_not_make_it_a_standby) {
  using State = model::ControlState;
  for (bool signal : {true, false}) {
    for (State state : {State::in_archive_recovery, State::in_production}) {
      Following it;
      it.view.pg.answers.reset();
      it.view.pg.loaded.reset();
      it.view.pg.query_timed_out = true;
      it.view.pg.standby_signal = signal;
      it.view.pg.control->state = state;
      for (int i = 0; i < 5; ++i) it.step();
      // A running primary gets standby.signal back at once (G2).
      EXPECT_EQ(has(it.given, "stop_pg"), !signal || state == State::in_production);
    }
  }
}

// A primary without the lock kept running if it refused the login of a restarted agent.
TEST(Core, a_server_that_refuses_the_agent_is_stopped_only_if_it_is_a_primary_without_the_lock) {
  using State = model::ControlState;
  for (State state : {State::in_archive_recovery, State::in_production}) {
    Following it;
    it.view.pg.answers.reset();
    it.view.pg.loaded.reset();
    it.view.pg.access_refused = it.view.pg.standby_signal = true;
    it.view.pg.control->state = state;
    for (int i = 0; i < 5; ++i) it.step();
    EXPECT_EQ(has(it.given, "stop_pg"), state == State::in_production);
  }
}

}  // namespace
}  // namespace pgdba::ha
