#include "conf/dynamic_postgresql.h"

#include <gtest/gtest.h>

#include "conf/patroni_keys.h"
#include "conf/patroni_yaml.h"

namespace pgdba::conf {

namespace {

SettingsReading member_file(const std::string& postgresql) {
  const std::string text =
      "{scope: s, name: n, restapi: {listen: 'h:1'}, etcd3: {host: h}, postgresql: {listen: 'h:2', "
      "data_dir: /d, authentication: {replication: {username: r}}, ";
  return read_agent_settings({{"patroni.yml", text + postgresql + "}}"}}, {});
}

}  // namespace

TEST(DynamicPostgresql, a_local_key_replaces_the_dynamic_key_as_a_whole) {
  const auto merged = merge_dynamic_postgresql(
      member_file("basebackup: {label: a}").settings,
      "{basebackup: {max-rate: 1M}, rewind: [debug], config_dir: /x, parameters: {work_mem: 1MB}}");
  EXPECT_TRUE(merged.changed);
  EXPECT_EQ(merged.settings.postgresql.basebackup, std::vector<std::string>{"--label=a"});
  EXPECT_EQ(merged.settings.postgresql.rewind_options, std::vector<std::string>{"--debug"});
  EXPECT_EQ(merged.settings.postgresql.config_dir, "");
  EXPECT_TRUE(merged.settings.postgresql.parameters.empty());
  EXPECT_FALSE(merge_dynamic_postgresql(merged.settings, "rewind: [debug]").changed);
  EXPECT_TRUE(merge_dynamic_postgresql(merged.settings, "null").settings.postgresql.rewind_options.empty());
}

TEST(DynamicPostgresql, an_invalid_key_keeps_its_value_and_the_others_apply) {
  const auto first = merge_dynamic_postgresql(member_file("").settings, "rewind: [debug]");
  const auto second = merge_dynamic_postgresql(first.settings, "{rewind: 5, basebackup: [gzip], pg_ctl_timeout: 7}");
  EXPECT_EQ(second.errors.size(), 2U);
  EXPECT_EQ(second.settings.postgresql.rewind_options, std::vector<std::string>{"--debug"});
  EXPECT_TRUE(second.settings.postgresql.basebackup.empty());
  EXPECT_EQ(second.settings.postgresql.pg_ctl_timeout, 7s);
}

TEST(DynamicPostgresql, sections_of_replica_methods_are_not_reported) {
  for (const std::string name : {"wal_e", "wal_g", "pgbackrest", "barman", "pg_probackup", "basebackup_fast_xlog"})
    EXPECT_EQ(dynamic_key_slip("postgresql." + name + ".command"), "");
  EXPECT_NE(dynamic_key_slip("postgresql.calbacks.on_start"), "");
}

}  // namespace pgdba::conf
