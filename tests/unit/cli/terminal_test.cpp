#include "cli/terminal.h"

#include <gtest/gtest.h>

#include <cstdlib>

#include "cli/commands.h"

namespace pgdba::cli {
namespace {

TEST(Table, aligns_by_what_is_seen_and_not_by_bytes_or_colour) {
  Terminal plain({.format = Format::table, .colour = Colour::never, .yes = false, .dry_run = false});
  Terminal coloured({.format = Format::table, .colour = Colour::always, .yes = false, .dry_run = false});
  Table table({"NAME", "N"});
  table.row({{"ä", Tint::good, false}, {"7", Tint::none, true}});
  table.row({{"longer"}, {"12", Tint::none, true}});
  EXPECT_EQ(table.render(plain), "NAME     N\nä        7\nlonger  12\n");
  EXPECT_EQ(table.render(coloured).find("\x1b[1mNAME"), 0u);
  EXPECT_NE(table.render(coloured).find("mä\x1b[0m        7"), std::string::npos) << table.render(coloured);
}

TEST(Table, tsv_keeps_one_line_for_each_row) {
  Table table({"a", "b"});
  table.row({{"x\ty"}, {"1\n2"}});
  EXPECT_EQ(table.tsv(), "a\tb\nx\\ty\t1\\n2\n");
}

TEST(Table, recovery_shows_system_identifiers_only_if_they_differ) {
  std::vector<ops::Holder> holders(2);
  holders[0].system_id = holders[1].system_id = "1";
  EXPECT_EQ(holders_table(holders).tsv().find("SYSTEM ID"), std::string::npos);
  holders[1].system_id = "2";
  EXPECT_NE(holders_table(holders).tsv().find("SYSTEM ID"), std::string::npos);
}

TEST(Human, bytes_and_seconds) {
  EXPECT_EQ(human_bytes(0), "0");
  EXPECT_EQ(human_bytes(1023), "1023 B");
  EXPECT_EQ(human_bytes(1536), "1.5 kB");
  EXPECT_EQ(human_bytes(uint64_t{3} << 40), "3.0 TB");
  EXPECT_EQ(human_seconds(0.421), "0.42 s");
  EXPECT_EQ(human_seconds(600), "10 min");
}

// Standard input of a test is no terminal.
TEST(Confirm, refuses_instead_of_hanging) {
  ASSERT_NE(::freopen("/dev/null", "r", stdin), nullptr);
  auto refused = Terminal({}).confirm("Delete everything?");
  ASSERT_FALSE(refused);
  EXPECT_EQ(refused.error().exit, Exit::refused);
  EXPECT_NE(refused.error().next.find("--yes"), std::string::npos);
  EXPECT_TRUE(Terminal({.format = Format::table, .colour = Colour::never, .yes = true, .dry_run = false})
                  .confirm("Delete everything?"));
}

}  // namespace
}  // namespace pgdba::cli
