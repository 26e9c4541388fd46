// A cancel request ended a commit's wait for the standby, and the pooler passed PostgreSQL's success on.
#include "unit/pool/rig.h"

namespace pgdba::pool::testing {
namespace {

// Every backend of the rig has the process ID 1.
const std::string kCanceledInsert = R"(
  a: Q(insert)
  > 1: Q(insert)
  a! cancel
  > 1! cancel
  1! cancelled
  1: C(INSERT 0 1) Z(I)
  > 2! connect
  2! up
  > 2: backends
)";
const std::string kStandbysWait = R"(
  2: D(n2) D(f) D(1) Z(I)
  > 2: synchronous_commit
)";
const std::string kUnconfirmedError =
    "F(08007,the commit was canceled, and whether it has reached the synchronous standbys is not known)";

void expect_canceled(const char* name, const std::string& script) {
  expect_script({name, script.c_str()});
}

std::string line_for_a(const std::string& transcript) {
  const size_t at = transcript.find("> a: ");
  return at == std::string::npos ? "" : transcript.substr(at + 5, transcript.find('\n', at) - at - 5);
}

TEST(PoolCanceledCommit, success_follows_a_synchronous_commit_beyond_the_pool_size) {
  expect_canceled("confirmed", kCanceledInsert + kStandbysWait + R"(
    tick 20
    2: D(1) C(COMMIT) Z(I)
    > 2: X
    > a: C(INSERT 0 1) Z(I)
    > 2! closed
    a: Q(insert)
    > 1: Q(insert)
    1: C(INSERT 0 1) Z(I)
    > a: C(INSERT 0 1) Z(I)
  )");
}

TEST(PoolCanceledCommit, success_is_passed_on_where_commits_do_not_wait) {
  for (const char* answer : {"2: D() D(f) D(1) Z(I)", "2: D(n2) D(t) D(1) Z(I)"})
    expect_canceled(answer, kCanceledInsert + answer + "\n> 2: X\n> a: C(INSERT 0 1) Z(I)\n> 2! closed");
}

TEST(PoolCanceledCommit, the_outcome_is_unknown_after_the_timeout_or_a_loss) {
  expect_canceled("timeout", kCanceledInsert + kStandbysWait + "tick 31\n> 1: X\n> 2: X\n> a: " + kUnconfirmedError +
                                 "\n> 2! cancel\n> a! closed\n> 2! closed\n> 1! closed");
  Rig rig;
  rig.run("a! in\n1! up\n" + kCanceledInsert + kStandbysWait);
  EXPECT_TRUE(line_for_a(rig.run("1! lost")).starts_with("F(08007,"));
  rig.end();
}

TEST(PoolCanceledCommit, a_confirmation_that_proves_nothing_is_repeated_later) {
  for (const std::string& failure :
       {kStandbysWait + "2: D(1) canceled_wait C(COMMIT) Z(I)", kStandbysWait + "2: E(42501,denied)",
        std::string("2: D(n2) D(f) Z(I)"), std::string("2: D() D(f) D(7) Z(I)")})
    expect_canceled("failure", kCanceledInsert + failure + "\n> 2: X\n> 2! closed\ntick 1\n> 3! connect");
}

TEST(PoolCanceledCommit, only_responses_that_can_acknowledge_a_commit_are_withheld) {
  struct Case {
    std::string requests, passed, withheld;
  };
  const std::vector<Case> cases = {
      {"Q(commit)", "", "C(COMMIT) Z(I)"},
      {"Q(commit and chain)", "", "C(COMMIT) Z(T)"},
      {"Q(prepare transaction 'x')", "", "C(PREPARE TRANSACTION) Z(I)"},
      {"Q(commit prepared 'x')", "", "C(COMMIT PREPARED) Z(I)"},
      {"Q(select 1)", "T D(a1)", "C(SELECT 1) Z(I)"},
      {"Q(insert; commit; select 1)", "C(INSERT 0 1)", "C(COMMIT) E(57014,canceled) Z(I)"},
      {"P(,insert) B(,) E S", "1 2", "C(INSERT 0 1) Z(I)"},
      {"P(,vacuum) B(,) E H", "1 2", "C(VACUUM)"},
      {"P(,rollback) B(,) E P(,insert) B(,) E S", "1 2 C(ROLLBACK) 1 2 D(a1) s", "Z(I)"},
      {"Q(select 1) Q(insert)", "E(57014,canceled) Z(I)", "C(INSERT 0 1) Z(I)"},
      {"Q(begin; insert; select 1)", "C(BEGIN) C(INSERT 0 1) E(57014,canceled) Z(E)", ""},
      {"P(,insert) B(,) E P(,select 1) B(,) E S", "1 2 C(INSERT 0 1) 1 2 E(57014,canceled) Z(I)", ""},
      {"P(,insert) B(,) E H", "1 2 C(INSERT 0 1)", ""},
      {"Q(begin; insert)", "C(BEGIN) C(INSERT 0 1) Z(T)", ""},
      {"Q(rollback)", "C(ROLLBACK) Z(I)", ""},
  };
  for (const Case& each : cases) {
    for (const bool bytewise : {false, true}) {
      SCOPED_TRACE(each.requests + (bytewise ? ", byte by byte" : ""));
      Rig rig;
      rig.settings.pool_mode = PoolMode::session;
      rig.settings.session_tracking = Tracking::off;
      rig.run("a! in\n1! up\na: " + each.requests + "\na! cancel\n1! cancelled");
      rig.bytewise = bytewise;
      EXPECT_EQ(line_for_a(rig.run("1: " + each.passed + " " + each.withheld)), each.passed);
      ASSERT_EQ(rig.server("2") != nullptr, !each.withheld.empty());
      if (each.withheld.empty()) continue;
      EXPECT_EQ(line_for_a(rig.run("2! up\n" + kStandbysWait)), "");
      EXPECT_EQ(line_for_a(rig.run("2: D(1) C(COMMIT) Z(I)")), each.withheld);
      rig.end();
    }
  }
}

TEST(PoolCanceledCommit, a_commit_that_arrives_during_a_confirmation_needs_another_one) {
  Rig rig;
  rig.run("a! in\n1! up\na: Q(insert) Q(update)\na! cancel\n1: C(INSERT 0 1) Z(I)\n2! up\n" + kStandbysWait);
  EXPECT_EQ(line_for_a(rig.run("1: C(UPDATE 1) Z(I)\n2: D(1) C(COMMIT) Z(I)")), "C(INSERT 0 1) Z(I)");
  EXPECT_EQ(line_for_a(rig.run("3! up\n3: D(n2) D(f) D(1) Z(I)\n3: D(1) C(COMMIT) Z(I)")), "C(UPDATE 1) Z(I)");
  rig.end();
}

TEST(PoolCanceledCommit, a_late_cancel_can_reach_the_next_commit) {
  const std::string begin = "a! in\n1! up\na: Q(begin)\na! cancel\n1: C(BEGIN) Z(T)\n";
  for (const std::string_view end :
       {"1! cancelled\na: Q(commit)", "a: Q(commit)\n1! cancelled", "1! unreached\na: Q(commit)"}) {
    Rig rig;
    rig.run(begin + std::string(end));
    EXPECT_EQ(line_for_a(rig.run("1: C(COMMIT) Z(I)")), end.starts_with("1! cancelled") ? "C(COMMIT) Z(I)" : "") << end;
    rig.end();
  }
}

TEST(PoolCanceledCommit, the_warning_reveals_a_cancel_that_bypassed_the_pooler) {
  expect_canceled("warning", R"(
    a: Q(insert)
    > 1: Q(insert)
    1: canceled_wait C(INSERT 0 1) Z(I)
    > a: N(canceled wait)
    > 2! connect
  )");
}

TEST(PoolCanceledCommit, an_idle_server_confirms_and_stays_in_the_pool) {
  Rig rig;
  rig.settings.default_pool_size = 2;
  rig.run("a! in\n1! up\nb! in\na: Q(insert)\nb: Q(select 1)\n2! up\n2: C(SELECT 0) Z(I)\na! cancel\n1! cancelled");
  EXPECT_EQ(rig.run("1: C(INSERT 0 1) Z(I)"), "1: C(INSERT 0 1) Z(I)\n> 2: backends\n");
  EXPECT_EQ(line_for_a(rig.run(kStandbysWait + "2: D(1) C(COMMIT) Z(I)")), "C(INSERT 0 1) Z(I)");
  EXPECT_EQ(rig.server("2")->state, ServerState::idle);
  rig.end();
}

}  // namespace
}  // namespace pgdba::pool::testing
