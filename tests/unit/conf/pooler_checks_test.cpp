#include "conf/pooler_checks.h"

#include <gtest/gtest.h>

#include "conf/pooler_rules.h"

using namespace pgdba;
using namespace pgdba::conf;

namespace {

PoolerReading read_checked(const std::string& text) {
  return read_pooler_ini("p.ini", text, [](const std::string&) { return fail(Errc::not_found, "none"); });
}

struct Row {
  const char* name;
  const char* text;
  const char* part;  // of the one sentence; "" none
  bool fatal;
};

class PoolerChecks : public testing::TestWithParam<Row> {};

TEST_P(PoolerChecks, SaysWhatContradicts) {
  const Row& row = GetParam();
  PoolerReading reading = read_checked(row.text);
  std::vector<std::string> errors = reading.errors;
  errors.insert(errors.end(), reading.entry_errors.begin(), reading.entry_errors.end());
  const auto& said = row.fatal ? errors : reading.config.warnings;
  const auto& quiet = row.fatal ? reading.config.warnings : errors;
  if (*row.part == '\0') {
    EXPECT_TRUE(said.empty()) << said.front();
  } else {
    ASSERT_EQ(said.size(), 1u);
    EXPECT_NE(said.front().find(row.part), std::string::npos) << said.front();
    EXPECT_NE(said.front().find("p.ini"), std::string::npos) << said.front();
  }
  EXPECT_TRUE(quiet.empty()) << quiet.front();
}

INSTANTIATE_TEST_SUITE_P(
    All, PoolerChecks,
    testing::Values(
        Row{"nothing", "[pgbouncer]\n[databases]\na = host=h\n", "", true},
        Row{"any", "[pgbouncer]\nauth_type = any\n[databases]\na = user=u\nb = host=h\n", "needs a user= in each entry of [databases], and \"b\" has none", true},
        Row{"any_place", "[pgbouncer]\nauth_type = any\n[databases]\nb = host=h\n", "(p.ini:2)", true},
        Row{"any_fine", "[pgbouncer]\nauth_type = any\n[databases]\na = user=u\n", "", true},
        Row{"hba", "[pgbouncer]\nauth_type = hba\n", "auth_type=hba needs auth_hba_file (p.ini:2)", true},
        Row{"auth_dbname", "[pgbouncer]\nauth_dbname = x\n[databases]\na = host=h\n", "authentication database \"x\" is not configured", false},
        Row{"auth_dbname_by_template", "[pgbouncer]\nauth_dbname = x\n[databases]\n* = host=h\n", "", false},
        Row{"auth_dbname_of_entry", "[pgbouncer]\n[databases]\na = auth_dbname=x\n", "\"x\" of database \"a\" is not configured", false},
        Row{"auth_dbname_is_the_console", "[pgbouncer]\n[databases]\na = auth_dbname=pgbouncer\n* = host=h\n",
            "the auth_dbname of database \"a\" is the console, which has no passwords", false},
        Row{"role", "[pgbouncer]\n[databases]\na = role=primary\nb = role=any\n", "database \"a\" has a role=", true},
        Row{"role_fine", "[pgbouncer]\ncluster_dcs = etcd://e\ncluster_scope = s\n[databases]\na = role=primary\n", "", true},
        Row{"role_and_host", "[pgbouncer]\ncluster_dcs = etcd://e\ncluster_scope = s\n[databases]\na = role=primary host=h\n", "host= is ignored", false},
        Row{"dcs_without_scope", "[pgbouncer]\ncluster_dcs = etcd://e\n", "cluster_dcs needs cluster_scope", true},
        Row{"scope_without_dcs", "[pgbouncer]\ncluster_scope = s\n", "cluster_scope has no effect", false},
        Row{"negative_size", "[pgbouncer]\ndefault_pool_size = -5\n", "default_pool_size is negative and is treated as 0", false},
        Row{"client_tls", "[pgbouncer]\nclient_tls_sslmode = require\n", "needs client_tls_key_file", true}),
    [](const auto& one) { return std::string(one.param.name); });

TEST(PoolerReload, AForcedUserStaysAndTheRestHolds) {
  const PoolerConfig running = read_checked("[pgbouncer]\n[databases]\na = user=u password=p\nb = host=h\n* = user=t\n").config;
  PoolerConfig same = running;
  EXPECT_TRUE(settle_reload(running, same).empty());

  PoolerConfig fresh = read_checked("[pgbouncer]\n[databases]\na = host=other\nb = host=new\nc = host=h\n* = user=v\n").config;
  const std::vector<std::string> kept = settle_reload(running, fresh);
  ASSERT_EQ(kept.size(), 1u);
  EXPECT_NE(kept[0].find("the user= of database \"a\" cannot be removed"), std::string::npos) << kept[0];
  EXPECT_NE(kept[0].find("(p.ini:3)"), std::string::npos) << kept[0];
  const DatabaseEntry& a = *find_database(fresh, "a");
  EXPECT_EQ(a.user, "u");
  EXPECT_EQ(a.password, Secret("p"));
  EXPECT_EQ(a.hosts, std::vector<std::string>{"other"});
  EXPECT_EQ(find_database(fresh, "b")->hosts, std::vector<std::string>{"new"});
  EXPECT_NE(find_database(fresh, "c"), nullptr);
  EXPECT_EQ(find_template(fresh)->user, "v");
}

TEST(PoolerReload, ARoleNeedsAProcessThatFollowsACluster) {
  const PoolerConfig running = read_checked("[pgbouncer]\n[databases]\na = host=h\n").config;
  PoolerConfig fresh = read_checked("[pgbouncer]\ncluster_api = http://h\n[databases]\na = role=primary\nb = role=any\nc = host=h\n").config;
  const std::vector<std::string> kept = settle_reload(running, fresh);
  ASSERT_EQ(kept.size(), 2u);
  EXPECT_NE(kept[0].find("the entry remains unchanged until the pooler is restarted (p.ini:4)"), std::string::npos) << kept[0];
  EXPECT_EQ(*find_database(fresh, "a"), *find_database(running, "a"));
  EXPECT_EQ(find_database(fresh, "b"), nullptr);
  EXPECT_NE(find_database(fresh, "c"), nullptr);

  // The other way round the cluster is still followed, as the settings behind it are fixed at start.
  const PoolerConfig follows = read_checked("[pgbouncer]\ncluster_api = http://h\n[databases]\na = role=primary\n").config;
  PoolerReading without = read_checked("[pgbouncer]\n[databases]\na = role=primary\n");
  EXPECT_EQ(without.errors.size(), 0u);
  EXPECT_EQ(without.entry_errors.size(), 1u);
  EXPECT_TRUE(settle_reload(follows, without.config).empty());
  EXPECT_TRUE(find_database(without.config, "a")->role);
}

}  // namespace
