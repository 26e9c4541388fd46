// A logical consumer received commits that no standby had.
#include "pool/servers/standby_position.h"
#include "pool/sql/change_functions.h"
#include "unit/pool/notation.h"
#include "unit/pool/rig.h"
#include "wire/pg_build.h"

namespace pgdba::pool::testing {
namespace {

using SampleRows = std::vector<std::vector<std::string>>;

// Every backend of the rig has the process ID 1.
SampleRows sample_rows(const std::string& flushed, const std::string& replicated, const std::string& pid = "1") {
  return {{"ANY 1 (n2)"}, {flushed}, {"7", "n2", "p", replicated}, {pid, "", "b", ""}};
}

// Returns what the client has received since the last call.
std::string answer_sample(Rig& rig, const SampleRows& rows, const std::string& observer = "2") {
  std::string bytes;
  for (const auto& row : rows) wire::append_data_row(bytes, std::vector<wire::Value>(row.begin(), row.end()));
  wire::append_ready_for_query(bytes, 'I');
  rig.input(*rig.host.find(observer), bytes);
  rig.core().tidy();
  return decode(rig.host.find("a")->out, false);
}

void begin_stream(Rig& rig) {
  for (const char* line : {"a! start replication=database", "1! up", "1: D(right) Z(I)"}) rig.step(line);
  rig.run("a: Q(START_REPLICATION)\n1: W d(first)\n2! up");
}

TEST(PoolChangeGate, a_sample_clears_only_earlier_output_and_only_when_the_standbys_have_reached_it) {
  for (const bool bytewise : {false, true}) {
    Rig rig;
    rig.bytewise = bytewise;
    begin_stream(rig);
    rig.run("1: d(second)");
    EXPECT_EQ(answer_sample(rig, sample_rows("0/20", "0/10")), "");
    rig.run("1: d(third)");
    EXPECT_EQ(answer_sample(rig, sample_rows("0/30", "0/20")), "d(first)");
    EXPECT_EQ(answer_sample(rig, sample_rows("0/40", "0/30")), "d(second)");
    EXPECT_EQ(answer_sample(rig, sample_rows("0/50", "0/40")), "d(third)");
    rig.end();
  }
}

TEST(PoolChangeGate, a_sample_of_another_server_clears_nothing) {
  Rig rig;
  begin_stream(rig);
  EXPECT_EQ(answer_sample(rig, sample_rows("0/20", "0/20", "99")), "");
  EXPECT_EQ(rig.server("2"), nullptr);
  rig.run("tick 1\n3! up");
  EXPECT_EQ(answer_sample(rig, sample_rows("0/20", "0/20"), "3"), "d(first)");
  rig.end();
}

TEST(PoolChangeGate, a_switchover_ends_a_stream_but_an_unknown_leader_does_not) {
  for (const std::string why : {"no leader", kSwitchover}) {
    Rig rig;
    rig.directory.databases["db"].route = Route::primary;
    begin_stream(rig);
    rig.core().set_route(Route::primary, {.open = false, .why = why});
    rig.core().tidy();
    EXPECT_EQ(decode(rig.host.find("a")->out, false).starts_with("F(57P01,"), why == kSwitchover);
    EXPECT_EQ(rig.server("1") == nullptr, why == kSwitchover);
    rig.end();
  }
}

TEST(PoolStandbyPosition, follows_the_rules_of_synchronous_standby_names) {
  const SampleRows senders = {{"1", "a", "p", "0/10"},  {"2", "B-2", "u", "0/20"}, {"3", "c", "p", "0/30"},
                              {"4", "backup", "p", ""}, {"5", "hidden", "u", ""},  {"6", "subscriber", "l", ""},
                              {"7", "session", "b", ""}};
  const std::vector<std::pair<std::string, uint64_t>> cases = {
      {"", kEndOfWal.bytes},        {"c, a", 0x30},           {"absent, A", 0x10},
      {R"(2 (c, "b-2", a))", 0x20}, {"FIRST 2 (c, a)", 0x10}, {R"(any 2 (a, "b-2", c))", 0x20},
      {"ANY 1 (a, c)", 0x30},       {"ANY 2 (a, absent)", 0}, {"*", 0x10},
      {"backup, c", 0x30},          {"hidden, c", 0},         {"ANY 1 (hidden, c)", 0x30},
      {"2 (subscriber, a)", 0x10},  {"session", 0},           {R"("any")", 0}};
  for (const auto& [names, expected] : cases) {
    SampleRows rows = {{names}, {"0/40"}};
    rows.append_range(senders);
    EXPECT_EQ(read_standby_sample(rows)->replicated.bytes, expected) << names;
    rows[1] = {""};
    EXPECT_EQ(read_standby_sample(rows)->replicated, kEndOfWal) << "in recovery";
  }
}

TEST(PoolChangeFunctions, a_name_is_found_at_every_place_and_across_every_division) {
  for (size_t before = 0; before < 40; ++before) {
    for (size_t after = 0; after < 40; after += 3) {
      const std::string text = std::string(before, 'p') + "PG_logical_Slot_" + std::string(after, '_');
      const std::string other = std::string(before, 'p') + "pg_logical_emit_" + std::string(after, '_');
      EXPECT_TRUE(names_change_function(text) && !names_change_function(other)) << text;
      for (size_t cut = 0; cut <= text.size(); ++cut) {
        ChangeFunctionScanner scanner, other_scanner;
        EXPECT_TRUE(scanner.scan(text.substr(0, cut)) || scanner.scan(text.substr(cut))) << text << cut;
        EXPECT_FALSE(other_scanner.scan(other.substr(0, cut)) || other_scanner.scan(other.substr(cut)));
      }
    }
  }
}

}  // namespace
}  // namespace pgdba::pool::testing
