// What the core gets of the settings.
#include "pooler/config/config.h"

#include <gtest/gtest.h>

namespace pgdba::pooler {
namespace {

pool::Settings core_of(std::string_view key, std::string_view value) {
  conf::PoolerSettings settings = conf::default_pooler_settings();
  EXPECT_TRUE(conf::set_setting(settings, key, value)) << key;
  return core_settings(settings);
}

TEST(Config, what_a_session_has) {
  const pool::Settings plain = core_settings(conf::default_pooler_settings());
  EXPECT_EQ(plain.session_tracking, pool::Tracking::catalog);
  EXPECT_FALSE(plain.refuse_pins);
  EXPECT_EQ(plain.max_pinned_servers, 0);
  EXPECT_TRUE(plain.refresh_statements);
  EXPECT_EQ(core_of("session_tracking", "server").session_tracking, pool::Tracking::server);
  EXPECT_EQ(core_of("session_tracking", "off").session_tracking, pool::Tracking::off);
  EXPECT_TRUE(core_of("session_pinning", "refuse").refuse_pins);
  EXPECT_EQ(core_of("max_pinned_servers", "3").max_pinned_servers, 3);
  EXPECT_FALSE(core_of("prepared_statement_refresh", "0").refresh_statements);
}

TEST(Config, a_negative_limit_reaches_the_core_as_unlimited) {
  EXPECT_EQ(core_of("default_pool_size", "-1").default_pool_size, 0);
  EXPECT_EQ(core_of("max_db_connections", "-1").max_db_connections, 0);
  EXPECT_EQ(core_of("max_user_connections", "-1").max_user_connections, 0);
  conf::DatabaseEntry entry;
  entry.pool_size = -1;
  EXPECT_EQ(core_database(entry, "a").pool_size, 0);
  EXPECT_EQ(core_database(entry, "a").max_connections, std::nullopt);
}

TEST(Config, an_entry_may_track_sessions_in_its_own_way) {
  auto tracking = [](std::string_view pairs) {
    return core_database(conf::parse_database_entry("a", pairs).entry, "a").session_tracking;
  };
  EXPECT_EQ(tracking("host=h"), std::nullopt);
  EXPECT_EQ(tracking("session_tracking=off"), pool::Tracking::off);
  EXPECT_EQ(tracking("session_tracking=server"), pool::Tracking::server);
}

TEST(Config, transaction_recovery_reaches_the_core) {
  const pool::Settings plain = core_settings(conf::default_pooler_settings());
  EXPECT_EQ(plain.transaction_recovery, pool::RecoveryMode::off);
  EXPECT_EQ(plain.transaction_recovery_size, 1048576U);
  EXPECT_FALSE(plain.restore_listen);
  EXPECT_EQ(core_of("transaction_recovery", "retry").transaction_recovery, pool::RecoveryMode::retry);
  EXPECT_EQ(core_of("transaction_recovery_size", "4096").transaction_recovery_size, 4096U);
  EXPECT_TRUE(core_of("restore_listen", "1").restore_listen);
  const auto mode = [](std::string_view pairs) {
    return core_database(conf::parse_database_entry("*", pairs).entry, "a").transaction_recovery;
  };
  EXPECT_EQ(mode("host=h"), std::nullopt);
  EXPECT_EQ(mode("transaction_recovery=off"), pool::RecoveryMode::off);
  EXPECT_EQ(mode("transaction_recovery=replay"), pool::RecoveryMode::replay);
}

}  // namespace
}  // namespace pgdba::pooler
