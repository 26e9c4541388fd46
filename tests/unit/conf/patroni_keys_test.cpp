// docs/patroni-settings.md has the table as the code knows it. To write it anew: PGDBA_REWRITE=1 unit_conf
// --gtest_filter=PatroniKeys*
#include "conf/patroni_keys.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <cstdlib>
#include <fstream>
#include <iterator>

#include "conf/patroni_yaml.h"

namespace pgdba::conf {

namespace {

std::string patroni_keys_markdown() {
  static constexpr const char* kPlaces[] = {"file", "cluster", "both"};
  static constexpr const char* kEffects[] = {"works", "no effect", "refused"};
  std::string out;
  for (const PatroniKey& key : patroni_keys()) {
    out += fmt::format("| `{}` | {} | {} | {} |\n", key.path, kPlaces[static_cast<int>(key.place)],
                       kEffects[static_cast<int>(key.effect)], key.note);
  }
  return out;
}

}  // namespace

// All of these were written without a word.
TEST(PatroniKeys, slips_of_the_keyboard_are_told) {
  EXPECT_EQ(dynamic_key_slip("synchronous_mod"), "unknown setting, ignored; did you mean synchronous_mode?");
  EXPECT_EQ(dynamic_key_slip("postgresql.parameter.work_mem"),
            "unknown setting, ignored; did you mean postgresql.parameters.work_mem?");
  EXPECT_EQ(dynamic_key_slip("postgresql.parameters.max_conections"),
            "PostgreSQL has no setting of this name; did you mean max_connections?");
  EXPECT_EQ(dynamic_key_slip("max_connections"),
            "unknown setting, ignored; did you mean postgresql.parameters.max_connections?");
  EXPECT_EQ(dynamic_key_slip("postgresql.work_mem"),
            "unknown setting, ignored; did you mean postgresql.parameters.work_mem?");
  EXPECT_EQ(dynamic_key_slip("our_own_note"), "unknown setting, ignored");
}

TEST(PatroniKeys, what_has_no_effect_is_told_unless_it_is_off) {
  EXPECT_EQ(dynamic_key_without_effect("failsafe_mode", "true"), "");
  EXPECT_EQ(dynamic_key_without_effect("postgresql.listen", "\"*:5432\""),
            "no effect here: set it in each member's configuration file");
  EXPECT_EQ(dynamic_key_without_effect("citus.database", "\"x\""), "no effect: Citus is not supported");
  EXPECT_EQ(dynamic_key_slip("postgresql.parameters.port"), "no effect: the agent sets it");
  for (const char* fine : {"ttl", "slots.a.type", "postgresql.parameters.Work_Mem",
                           "postgresql.parameters.pg_stat_statements.max", "postgresql.pg_hba"}) {
    EXPECT_EQ(dynamic_key_slip(fine) + dynamic_key_without_effect(fine, "1"), "") << fine;
  }
}

// The code that reads the file and the table say the same of every key.
TEST(PatroniKeys, the_table_is_true_of_the_file) {
  for (const PatroniKey& key : patroni_keys()) {
    std::string text = fmt::format("{}: 1\n", key.path);
    if (const auto dot = key.path.find('.'); dot != std::string_view::npos)
      text = fmt::format("{}:\n  {}: 1\n", key.path.substr(0, dot), key.path.substr(dot + 1));
    const SettingsReading read = read_agent_settings({{"patroni.yml", text}}, {});
    std::string said;
    for (const auto& list : {read.warnings, read.errors}) {
      for (const std::string& line : list) said += line + "\n";
    }
    EXPECT_EQ(said.find(": unknown"), std::string::npos) << said;
    const std::string idle = fmt::format("ignoring Patroni settings that have no effect: {}\n", key.path);
    const bool has_none = key.in_file() && key.effect == PatroniKey::Effect::none && key.path != "bootstrap.users";
    EXPECT_EQ(said.find(idle) != std::string::npos, has_none) << key.path << "\n" << said;
    EXPECT_TRUE(key.in_file() || said.find("no effect here") != std::string::npos) << key.path << "\n" << said;
  }
}

TEST(PatroniKeys, the_manual_has_them) {
  const std::string path = std::string(PGDBA_TESTS_DIR) + "/../docs/patroni-settings.md";
  std::ifstream in(path);
  std::string text((std::istreambuf_iterator<char>(in)), std::istreambuf_iterator<char>());
  const std::string head = "| key | where | | |\n|---|---|---|---|\n";
  const size_t begin = text.find(head);
  ASSERT_NE(begin, std::string::npos) << path;
  if (std::getenv("PGDBA_REWRITE") != nullptr) {
    std::ofstream(path) << text.substr(0, begin + head.size()) << patroni_keys_markdown();
    return;
  }
  EXPECT_EQ(text.substr(begin + head.size()), patroni_keys_markdown());
}

}  // namespace pgdba::conf
