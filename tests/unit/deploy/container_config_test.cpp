#include <map>

#include "conf/patroni_yaml.h"
#include "deploy/config/container.h"
#include "unit/golden.h"

namespace pgdba::deploy {
namespace {

class ContainerConfig : public testing::Test {
 protected:
  std::string generate(std::string_view file, int exit_code = 0) {
    for (const auto& [name, value] : environment) ::setenv(name.c_str(), value.c_str(), 1);
    testing::internal::CaptureStdout();
    const int code = container_config_main(file);
    std::string text = testing::internal::GetCapturedStdout();
    for (const auto& [name, value] : environment) ::unsetenv(name.c_str());
    EXPECT_EQ(code, exit_code);
    return text;
  }

  std::map<std::string, std::string> environment = {{"SCOPE", "local-ha"},
                                                    {"ETCD_HOSTS", "etcd1:2379,etcd2:2379,etcd3:2379"},
                                                    {"NODE_NAME", "pg-replica-1"},
                                                    {"PG_BIN", "/usr/lib/postgresql/17/bin"},
                                                    {"LOG_LEVEL", "INFO"},
                                                    {"CREATE_TABLESPACE", "false"},
                                                    {"TTL", "10"},
                                                    {"BOOTSTRAP_DELAY", "20"},
                                                    {"SYNCHRONOUS_MODE", "quorum"},
                                                    {"MAX_CONNECTIONS", "100"},
                                                    {"SHARED_BUFFERS", "128MB"},
                                                    {"POOL_MODE", "transaction"},
                                                    {"DEFAULT_POOL_SIZE", "20"},
                                                    {"MAX_CLIENT_CONN", "1000"},
                                                    {"AUTH_USER", "pgdba_pooler"},
                                                    {"FAILOVER_HOLD_TIMEOUT", "30"}};
};

TEST_F(ContainerConfig, defaults_match_the_golden_files) {
  expect_golden("compose/patroni.yml", generate("patroni.yml"));
  expect_golden("compose/pooler.ini", generate("pooler.ini"));
}

TEST_F(ContainerConfig, the_agent_reads_it_without_warnings) {
  const auto read = conf::read_agent_settings({{"patroni.yml", generate("patroni.yml")}}, {});
  EXPECT_EQ(read.errors, std::vector<std::string>{});
  EXPECT_EQ(read.warnings, std::vector<std::string>{});
}

TEST_F(ContainerConfig, values_keep_their_yaml_types) {
  environment["SCOPE"] = "010";
  environment["SYNCHRONOUS_MODE"] = "off";
  environment["TTL"] = "2";
  const std::string text = generate("patroni.yml");
  for (const char* line : {"scope: \"010\"\n", "synchronous_mode: false\n", "loop_wait: 1\n"})
    EXPECT_NE(text.find(line), std::string::npos) << line;
}

TEST_F(ContainerConfig, the_superuser_uses_the_default_auth_query) {
  environment["AUTH_USER"] = "postgres";
  const std::string text = generate("pooler.ini");
  EXPECT_NE(text.find("auth_user = postgres\n"), std::string::npos);
  EXPECT_EQ(text.find("auth_query"), std::string::npos);
}

TEST_F(ContainerConfig, transaction_recovery_is_omitted_in_session_mode) {
  environment["TRANSACTION_RECOVERY"] = "retry";
  EXPECT_NE(generate("pooler.ini").find("\ntransaction_recovery = retry\n"), std::string::npos);
  environment["POOL_MODE"] = "session";
  EXPECT_EQ(generate("pooler.ini").find("transaction_recovery"), std::string::npos);
}

TEST_F(ContainerConfig, invalid_input_produces_no_output) {
  EXPECT_EQ(generate("other.conf", 78), "");
  environment["TTL"] = "ten";
  EXPECT_EQ(generate("patroni.yml", 78), "");
  environment.erase("POOL_MODE");
  EXPECT_EQ(generate("pooler.ini", 78), "");
}

}  // namespace
}  // namespace pgdba::deploy
