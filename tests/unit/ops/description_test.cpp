#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "ops/description/stored_settings.h"

namespace pgdba::ops {
namespace {

using ::testing::HasSubstr;

wire::JsonValue described_json(std::string_view text) {
  return wire::parse_json_value(text).value();
}

constexpr std::string_view kInitialConfig =
    R"({"ttl":10,"synchronous_mode":"quorum","pgdba_strict":{"default":true},
        "postgresql":{"parameters":{"work_mem":"4MB","wal_level":"replica"}}})";

// The patch as JSON, or the error.
std::string patch_for(std::string_view config, const std::string& file) {
  const StoredSettings settings({described_json(config), described_json(kInitialConfig), true, false});
  DescriptionComparison comparison;
  const auto plan = parse_description({"c.yml", file}).and_then([&](const Description& description) {
    return settings.compare(description, comparison);
  });
  return plan ? wire::format_json_value(plan->patch, JsonStyle::compact) : plan.error().text;
}

TEST(Description, AMistakeHasItsLineAndASuggestion) {
  for (const auto& [file, message] : std::initializer_list<std::pair<const char*, const char*>>{
           {"\nparamters:\n  work_mem: 1MB", "c.yml:2: paramters: unknown key; did you mean parameters?"},
           {"parameters:\n  work_men: 1MB",
            "c.yml:2: parameters.work_men: PostgreSQL has no setting of this name; did"},
           {"cluster:\n\n  tttl: 5", "c.yml:3: cluster.tttl: unknown setting; did you mean ttl?"},
           {"cluster:\n  ttl: soon", "c.yml:2: ttl: expected"},
           {"cluster:\n  postgresql.parameters.jit: off", "write it as jit in the section parameters"},
           {"pooler:\n  pool_mod: session", "c.yml:2: pooler.pool_mod: the pooler has no setting of this name; did"},
           {"slots:\n  a:\n    plugn: x", "c.yml:3: plugn: unknown key; did you mean plugin?"},
           {"access:\n  require_tls: yes", "c.yml:2: access.require_tls"},
           {"parameters:\n  jit: on\n  JIT: off", "c.yml:3: JIT: it is given twice"},
           {"cluster:\n  synchronous_mode:\n  ttl: 5", "c.yml:2: synchronous_mode: the value is missing"},
           {"access:\n  pg_hba: []", "c.yml:2: pg_hba: an empty list would not reject clients"},
           {"parameters:\n  max_connections: 5", "c.yml:2: postgresql.parameters.max_connections: expected"},
           {"slots:\n  a: {database: d, plugin: /tmp/x.so}", "c.yml:2: a: plugin must be the name of"},
           {"pooler:\npooler:", "c.yml:2: \"pooler\" is given twice"},
           {"applications:\n  shop:\n    password: hunter22", "c.yml:3: password: a secret must be a reference"},
           {"backup:\n  repo: backups", "c.yml:1: backup: repo must be an absolute directory"},
           {"# empty\n", "found none"}}) {
    EXPECT_THAT(patch_for(kInitialConfig, file), HasSubstr(message));
  }
}

TEST(Description, OnlyTheSectionsOfTheFileReturnToTheirDefaults) {
  const char* config = R"({"ttl":20,"postgresql":{"parameters":{"Work_Mem":"9MB","jit":"off","wal_level":"logical"}}})";
  EXPECT_EQ(patch_for(config, "parameters:"), R"({"postgresql":{"parameters":{"jit":null,"Work_Mem":"4MB"}}})");
  EXPECT_EQ(patch_for(config, "cluster:"), R"({"ttl":10})");
}

TEST(Description, AComputedValueIsTheDefault) {
  EXPECT_EQ(patch_for(R"({"pgdba_tuning":{"work_mem":"17MB"},"postgresql":{"parameters":{"work_mem":"1GB"}}})",
                      "parameters:"),
            R"({"postgresql":{"parameters":{"work_mem":"17MB"}}})");
}

TEST(Description, TheStateOfOtherCommandsIsNeitherExportedNorChanged) {
  const char* config = R"({"ttl":10,"pause":true,"standby_cluster":{"host":"a"},"pgdba_site":{"link":"x"},
      "slots":{"_pgdba_site":{"type":"physical"}},"pgdba_backup":{"repo":"/b","stanza":"s1"},
      "synchronous_mode_strict":true,"pgdba_strict":{"default":true,"applied":true},"synchronous_mode":"quorum",
      "postgresql":{"parameters":{"work_mem":"4MB","wal_level":"replica","archive_command":"s1","archive_timeout":60}}})";
  EXPECT_EQ(patch_for(config, "cluster:\nparameters:\nslots:"), "null");
  EXPECT_EQ(patch_for(config,
                      "cluster: {pause: null, standby_cluster: null, pgdba_site.link: y}\n"
                      "parameters: {archive_command: old}"),
            "null");
  std::vector<std::string> omissions;
  EXPECT_EQ(StoredSettings({described_json(config), described_json(kInitialConfig), true, false}).describe(omissions),
            described_json(R"({"cluster":{"pgdba_strict":{"default":true},"synchronous_mode":"quorum"},
                               "parameters":{},"access":{},"slots":{},"pooler":{}})"));
}

TEST(Description, ValuesKeepTheirSpelling) {
  EXPECT_EQ(patch_for(R"({"postgresql":{"parameters":{"jit":false,"max_connections":"90"}}})",
                      "parameters: {jit: off, max_connections: 90, log_file_mode: 0640, app.v: 1.10, work_mem: null}"),
            R"({"postgresql":{"parameters":{"app.v":"1.10","log_file_mode":"0640"}}})");
}

// A second section would hide the first, and the agents would drop its slots.
TEST(Description, ASlotIsAddedToTheSectionInForce) {
  EXPECT_EQ(patch_for(R"({"permanent_slots":{"a":null,"b":{"database":"d","plugin":"p"}}})", "slots: {a: , b: , c: }"),
            R"({"permanent_slots":{"b":{"type":"physical","database":null,"plugin":null},"c":{"type":"physical"}}})");
}

}  // namespace
}  // namespace pgdba::ops
