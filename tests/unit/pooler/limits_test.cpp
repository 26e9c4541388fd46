#include "pooler/workers/limits.h"

#include <gtest/gtest.h>

namespace pgdba::pooler {
namespace {

pool::Settings settings(int clients, int per_user, int per_database = 0) {
  pool::Settings made;
  made.max_client_conn = clients;
  made.max_user_client_connections = per_user;
  made.max_db_client_connections = per_database;
  return made;
}

struct LimitsTest : testing::Test {
  std::string enter(const std::string& user) {
    client.user_name = user;
    return limits.take_client(client, database);
  }
  Limits limits;
  pool::Client client;
  pool::Database database;
};

// Clients of the console were not counted at all: a monitor that leaked connections was stopped by nothing.
TEST_F(LimitsTest, clients_of_the_console_count) {
  limits.configure(settings(2, 0));
  EXPECT_EQ(limits.take_console("watcher", nullptr, false), "");
  EXPECT_EQ(enter("app"), "");
  EXPECT_EQ(enter("app"), "no more connections allowed (max_client_conn)");
  EXPECT_EQ(limits.take_console("watcher", nullptr, false), "") << "it finds a place when there is none";
  limits.give_console("watcher");
  limits.give_console("watcher");
  EXPECT_EQ(enter("app"), "");
  EXPECT_EQ(limits.clients(), 2) << "a shutdown waits for these";
}

// A shutdown that waits for clients ended under those of the console.
TEST_F(LimitsTest, somebody_at_the_console_is_in) {
  limits.configure(settings(2, 0));
  EXPECT_TRUE(limits.nobody_is_in());
  EXPECT_EQ(limits.take_console("watcher", nullptr, false), "");
  EXPECT_FALSE(limits.nobody_is_in());
  limits.give_console("watcher");
  EXPECT_TRUE(limits.nobody_is_in());
}

TEST_F(LimitsTest, who_may_only_look_is_limited_and_an_administrator_is_not) {
  limits.configure(settings(100, 1));
  EXPECT_EQ(limits.take_console("watcher", nullptr, false), "");
  EXPECT_EQ(limits.take_console("watcher", nullptr, false),
            "client connections exceeded (max_user_client_connections)");
  EXPECT_EQ(enter("watcher"), "client connections exceeded (max_user_client_connections)");
  pool::User own;
  own.max_client_connections = 2;
  EXPECT_EQ(limits.take_console("watcher", &own, false), "");
  EXPECT_EQ(limits.take_console("boss", nullptr, true), "");
  EXPECT_EQ(limits.take_console("boss", nullptr, true), "");
  limits.configure(settings(100, 0, 4));
  EXPECT_EQ(limits.take_console("other", nullptr, false), "client connections exceeded (max_db_client_connections)");
  EXPECT_EQ(limits.take_console("boss", nullptr, true), "");
}

}  // namespace
}  // namespace pgdba::pooler
