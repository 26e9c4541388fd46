#include <gtest/gtest.h>

#include "ha/action.h"
#include "ha/member/local_server.h"
#include "ha/member/requests.h"
#include "ha/view.h"
#include "model/local.h"
#include "unit/ha/parts/scene.h"

namespace pgdba::ha::parts_test {
namespace {

TEST(RequestsPart, AnswersARestartOnce) {
  Scene it("b");
  Requests requests;
  const Request restart{1, Request::Kind::restart, false};
  requests.receive_restart(it.step(), restart);
  EXPECT_TRUE(requests.stop_standby_for_restart(it.step()));
  it.finish_for<StopPg>(requests);
  EXPECT_FALSE(it.emitted<Answer>());
  it.step().emit(StartPg{false}, "restart");
  it.finish_for<StartPg>(requests);
  it.pg.process = model::PgProcess::starting;
  requests.observe_start(it.same_step());
  requests.receive_restart(it.same_step(), restart);
  EXPECT_FALSE(requests.restart_requested() || it.emitted<Answer>());
  it.pg.process = model::PgProcess::running;
  requests.observe_start(it.step());
  EXPECT_TRUE(it.emitted<Answer>().value().ok);

  requests.receive_restart(it.step(), restart);
  EXPECT_FALSE(requests.restart_requested() || it.emitted<Answer>());
  requests.receive_restart(it.step(), {2, Request::Kind::restart, false});
  EXPECT_TRUE(requests.restart_requested());
}

// A replica whose recovery failed was reported as "restarted successfully", and one that was already down got no
// answer.
TEST(RequestsPart, FailsARestartWhoseServerDoesNotRun) {
  for (const bool was_running : {true, false}) {
    for (const Outcome start : {Outcome::done, Outcome::failed}) {
      Scene it("b");
      Requests requests;
      if (!was_running) it.stop_server();
      requests.receive_restart(it.step(), {1, Request::Kind::restart, false});
      if (requests.stop_standby_for_restart(it.step())) it.finish_for<StopPg>(requests);
      it.stop_server();
      it.pg.exit_unexpected = true;
      it.step().emit(StartPg{false}, "restart");
      it.finish_for<StartPg>(requests, start);
      requests.observe_start(it.same_step());
      EXPECT_FALSE(it.emitted<Answer>().value().ok);
      requests.observe_start(it.step());
      EXPECT_FALSE(requests.restart_requested() || it.emitted<Answer>());
    }
  }
}

TEST(RequestsPart, AnswersAReinitializationOnce) {
  Scene it("b");
  Requests requests;
  const Request reinitialize{1, Request::Kind::reinitialize, false};
  requests.receive_reinitialization(it.step(), reinitialize);
  requests.answer_reinitialization(it.step(), true, "reinitialized", "clone finished");
  EXPECT_EQ(it.emitted<Answer>().value().request, 1U);

  requests.receive_reinitialization(it.step(), reinitialize);
  EXPECT_FALSE(requests.reinitialization() || it.emitted<Answer>());
  requests.receive_reinitialization(it.step(), {2, Request::Kind::reinitialize, false});
  EXPECT_TRUE(requests.reinitialization());
}

TEST(LocalServerPart, ASilentServerMayWriteIfItsControlFileSaysSo) {
  Scene it("b");
  LocalServer server;
  it.pg.answers.reset();
  it.pg.query_timed_out = true;
  it.pg.control->state = model::ControlState::in_archive_recovery;
  server.note_role(it.step());
  EXPECT_FALSE(server.may_write());

  it.pg.control->state = model::ControlState::in_production;
  server.note_role(it.step());
  EXPECT_TRUE(server.may_write());
}

TEST(LocalServerPart, AStoppedServerMayWriteWhileItsStartIsPending) {
  Scene it("a");
  LocalServer server;
  it.stop_server();
  it.step().emit(StartPg{true}, "start");
  server.set_may_write(true);
  server.note_role(it.step());
  EXPECT_TRUE(server.may_write());

  it.finish_for<StartPg>(server, Outcome::failed);
  server.note_role(it.step());
  EXPECT_FALSE(server.may_write());
}

TEST(LocalServerPart, MarksTheDataAfterAPanicBeforeTheNextStart) {
  Scene it("b");
  const LocalServer server;
  it.stop_server();
  it.pg.exit_after_panic = true;
  server.start_standby(it.step(), "start");
  it.apply_config();
  server.start_standby(it.step(), "start");
  EXPECT_FALSE(it.emitted<StartPg>());

  server.mark_panic(it.step());
  it.finish<MarkNovote>();
  it.pg.novote = true;
  server.start_standby(it.step(), "start");
  EXPECT_TRUE(it.emitted<StartPg>());
}

}  // namespace
}  // namespace pgdba::ha::parts_test
