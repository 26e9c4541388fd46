// The reset of a server between clients, and the choice of a server that avoids it.
#include "unit/pool/rig.h"

namespace pgdba::pool::testing {
namespace {

class PoolReset : public ::testing::Test {
 protected:
  // The pool's first reset has been waited for, and b has used the server last.
  void SetUp() override {
    rig.settings.reset_servers = true;
    rig.run("a! in\n1! up\nb! in\na: Q(select 1)\n1: C(SELECT 1) Z(I)");
    const std::string first = outputs("b: Q(select 2)");
    ASSERT_TRUE(has(first, "Q(SET TRAN") && !has(first, "select 2")) << first;
    ASSERT_EQ(outputs("1: C(RESET) Z(I)"), "> 1: Q(select 2)\n");
    rig.run("1: C(SELECT 1) Z(I)");
  }
  void TearDown() override { rig.end(); }

  static bool has(const std::string& text, std::string_view part) { return text.find(part) != std::string::npos; }
  std::string outputs(const std::string& line) { return rig.run(line).substr(line.size() + 1); }
  // Responses to the statements among these messages that precede the client's.
  static std::string completions(const std::string& sent) {
    std::string responses;
    for (size_t at = sent.find("B(,PGDBA_reset"); at != std::string::npos; at = sent.find("B(,PGDBA_reset", at + 1))
      responses += " 2 C(SET)";
    return responses;
  }

  Rig rig;
};

TEST_F(PoolReset, TheSameClientPaysNothing) {
  EXPECT_EQ(outputs("b: Q(select 2)"), "> 1: Q(select 2)\n");
}

TEST_F(PoolReset, ItCommitsWithoutASyncAndIsPreparedOnce) {
  const std::string sent = outputs("a: Q(select 1)");
  EXPECT_TRUE(has(sent, ",COMMIT) B(") && sent.ends_with(" E Q(select 1)\n") && !has(sent, " S ")) << sent;
  EXPECT_EQ(outputs("1: A N(dropped)" + completions(sent) + " D(a1) C(SELECT 1) Z(I)"),
            "> a: D(a1) C(SELECT 1) Z(I)\n");
  const std::string again = outputs("b: Q(select 2)");
  EXPECT_TRUE(completions(again) == completions(sent) && !has(again, "P(")) << again;
}

TEST_F(PoolReset, OnlyOneBatchFollowsUntilItHasCommitted) {
  const std::string sent = outputs("a: P(,select 1) B(,) E S Q(rollback)");
  EXPECT_TRUE(sent.ends_with("B(,) E S\n")) << sent;
  EXPECT_EQ(outputs("1:" + completions(sent)), "> 1: Q(rollback)\n");
}

TEST_F(PoolReset, AfterAFailureAnotherServerGetsTheRequests) {
  rig.run("a: P(s,select 1) B(,s) E S Q(rollback)");
  EXPECT_EQ(outputs("1: 2 C(BEGIN) E(26000,gone)"), "> 1: X\n> 1! closed\n> 2! connect\n");
  EXPECT_EQ(outputs("2! up"), "> 2: P($1,select 1) B(,$1) E S Q(rollback)\n");
}

TEST_F(PoolReset, ACanceledRequestIsNotRepeated) {
  rig.run("a: Q(select 1)\na! cancel");
  EXPECT_TRUE(has(outputs("1: 2 C(BEGIN) E(57014,canceled)"), "F(08006,"));
}

TEST_F(PoolReset, ACancelRequestDoesNotWaitForIt) {
  rig.run("a: Q(select pg_sleep(60))");
  EXPECT_EQ(outputs("a! cancel"), "> 1! cancel\n");
}

TEST_F(PoolReset, ThePoolGrowsBeforeItMovesAServerBetweenActiveClients) {
  rig.settings.default_pool_size = 2;
  EXPECT_EQ(outputs("a: Q(select 1)"), "> 2! connect\n");
  EXPECT_EQ(outputs("b: Q(select 2)"), "> 1: Q(select 2)\n");
  rig.run("1: C(SELECT 1) Z(I)");
  EXPECT_EQ(outputs("2! up"), "> 2: Q(select 1)\n");
  rig.run("2: C(SELECT 1) Z(I)");
  EXPECT_EQ(outputs("b: Q(select 2)"), "> 1: Q(select 2)\n");
}

TEST_F(PoolReset, AClientDoesNotWaitLongForANewServer) {
  rig.settings.default_pool_size = 2;
  rig.run("a: Q(select 1)");
  EXPECT_TRUE(has(outputs("tick 0.3"), "Q(select 1)"));
}

}  // namespace
}  // namespace pgdba::pool::testing
