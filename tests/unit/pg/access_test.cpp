#include <gtest/gtest.h>

#include "pg/config/hba.h"
#include "pg/config/ident.h"
#include "pg/sql/roles.h"

namespace pgdba::pg {
namespace {

Settings settings_with_own_roles() {
  Settings out;
  out.superuser = {"postgres", Secret("a"), {}};
  out.replication = {"replicator", Secret("b"), {}};
  out.rewind = {"rewinder", Secret("c"), {}};
  return out;
}

AccessFacts sound_access_facts() {
  AccessFacts out;
  out.roles["postgres"].superuser = true;
  out.roles["replicator"].replication = true;
  out.roles["rewinder"] = {};
  out.roles["pgdba_pooler"].stored_password = Secret("x");
  return out;
}

std::vector<std::string> planned_statements(const AccessFacts& facts) {
  std::vector<std::string> out;
  for (const Repair& repair : plan_repairs(facts, settings_with_own_roles(), 3, false)) out.push_back(repair.statement);
  return out;
}

TEST(AgentLogin, UsesPeerUnlessOtherUsersNeedThePasswordRule) {
  const Settings settings = settings_with_own_roles();
  const std::vector<std::string> lines = {"local all all scram-sha-256"};
  const Hba own_socket = render_hba(settings, lines, false, "alice", 15, false);
  EXPECT_NE(own_socket.text.find("local all \"postgres\" peer map=pgdba\n"), std::string::npos);
  EXPECT_FALSE(own_socket.needs_agent_role);
  const Hba shared_socket = render_hba(settings, lines, false, "alice", 15, true);
  EXPECT_NE(shared_socket.text.find("local all \"postgres\" scram-sha-256\n"), std::string::npos);
  EXPECT_TRUE(shared_socket.needs_agent_role);
  const Hba nameless = render_hba(settings, lines, false, "", 15, false);
  EXPECT_EQ(nameless.text.find("peer"), std::string::npos);
  EXPECT_FALSE(nameless.needs_agent_role);
}

TEST(AgentLogin, TheMapReplacesOnlyItsOwnLines) {
  const std::string once = with_agent_map("# comment\n\nmine a b", "alice", "postgres");
  EXPECT_EQ(with_agent_map(once, "alice", "postgres"), once);
  EXPECT_EQ(with_agent_map(once, "bob", "postgres").find("alice"), std::string::npos);
  EXPECT_EQ(with_agent_map(once + "later c d\n", "", "postgres"), "# comment\n\nmine a b\nlater c d\n");
}

TEST(Repairs, RestoreOnlyWhatIsMissing) {
  AccessFacts facts = sound_access_facts();
  facts.roles["replicator"].connection_limit = 8;
  facts.roles["replicator"].can_connect = false;
  facts.roles["rewinder"].expires_in_s = -1;
  EXPECT_EQ(planned_statements(facts), std::vector<std::string>{});
  facts.roles["replicator"].connection_limit = 1;
  facts.roles["pgdba_pooler"].can_connect = false;
  const std::vector<std::string> expected = {R"(GRANT CONNECT ON DATABASE "postgres" TO "pgdba_pooler")",
                                             R"(ALTER ROLE "replicator" CONNECTION LIMIT 8)"};
  EXPECT_EQ(planned_statements(facts), expected);
}

TEST(Repairs, LeaveAnUnusedPoolerRoleLocked) {
  AccessFacts facts = sound_access_facts();
  facts.roles["pgdba_pooler"] = {};
  facts.roles["pgdba_pooler"].can_login = false;
  EXPECT_EQ(planned_statements(facts), std::vector<std::string>{});
}

}  // namespace
}  // namespace pgdba::pg
