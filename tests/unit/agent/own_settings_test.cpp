// `config set` says that the agent sets a parameter itself by a list in conf/, and pg/ leaves the parameter out by its
// own.
#include "pg/config/own_settings.h"

#include <gtest/gtest.h>

#include "conf/effective.h"

namespace pgdba::agent {

TEST(OwnSettings, both_lists_are_the_same) {
  for (const char* name : {"cluster_name",
                           "config_file",
                           "data_directory",
                           "external_pid_file",
                           "hba_file",
                           "hot_standby",
                           "ident_file",
                           "lc_messages",
                           "listen_addresses",
                           "port",
                           "primary_conninfo",
                           "primary_slot_name",
                           "promote_trigger_file",
                           "recovery_target",
                           "recovery_target_time",
                           "restart_after_crash",
                           "synchronous_standby_names",
                           "wal_retrieve_retry_interval",
                           "max_connections",
                           "restore_command",
                           "recovery_end_command",
                           "work_mem"}) {
    EXPECT_EQ(conf::is_set_by_agent(name), pg::is_own_setting(name)) << name;
  }
}

}  // namespace pgdba::agent
