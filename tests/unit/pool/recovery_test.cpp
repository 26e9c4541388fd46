#include "pool/recovery/recovery.h"

#include <gtest/gtest.h>

#include <bit>

#include "wire/pg_build.h"

namespace pgdba::pool {
namespace {

using Action = Recovery::Action;

std::array<uint8_t, 16> test_hash(std::string_view bytes) {
  return std::bit_cast<std::array<uint8_t, 16>>(std::array<uint64_t, 2>{std::hash<std::string_view>{}(bytes), 0});
}

bool answer_inquiry(Recovery& recovery, wire::Value status) {
  std::string row;
  wire::append_data_row(row, {&status, 1});
  recovery.inquiry_message({wire::backend::data_row, std::string_view(row).substr(wire::kHeadSize)});
  return recovery.inquiry_answered();
}

Recovery recovery_of(Outcome outcome, std::string_view received = {}) {
  static const Rules kRules;
  LostTransaction lost;
  lost.outcome = outcome;
  lost.id = 726;
  lost.start = "a";
  lost.running = true;
  lost.journal.received(received, true, test_hash);
  return {std::move(lost), kRules};
}

TEST(PoolEffect, finds_every_statement_that_can_commit) {
  const std::vector<std::pair<Control, std::vector<std::string_view>>> cases = {
      {Control::commit, {"COMMIT", " /* x */ end work ;", ";commit"}},
      {Control::rollback, {"abort", "rollback transaction"}},
      {Control::begin, {"start transaction read only", "begin; update t set a = 1"}},
      {Control::opaque,
       {"commit and chain", "commit prepared 'x'", "rollback prepared 'x'", "prepare transaction 'x'",
        "update t set a = 1; commit", "rollback; delete from t", "select 1; execute p", R"(select '\'; commit --')"}},
      {Control::standalone,
       {"call p()", "do 'begin end'", "vacuum", "create index concurrently on t (a)", "rollback to s", "reindex t"}},
      {Control::none, {"", "select ';commit'", "prepare p as select 1", "create table t (); insert into t select"}}};
  for (const auto& [control, texts] : cases) {
    for (const std::string_view text : texts) EXPECT_EQ(effect_of(text).control, control) << text;
  }
}

TEST(PoolEffect, assigns_an_id_only_before_a_leading_write) {
  EXPECT_EQ(effect_of("delete from t").access, Access::write);
  EXPECT_EQ(effect_of("set transaction isolation level serializable; delete from t").access, Access::may_write);
  EXPECT_EQ(effect_of("with d as (delete from t) select").access, Access::may_write);
  EXPECT_EQ(effect_of("select 'update' from t").access, Access::read);
  EXPECT_EQ(effect_of("lock t").access, Access::read);
}

TEST(PoolEffect, a_wait_for_a_standby_is_a_read) {
  EXPECT_EQ(effect_of("wait for lsn '0/1'"), kRead);
  EXPECT_EQ(effect_of("WAIT FOR LSN '0/1' WITH (timeout '1s', MODE 'standby_flush')"), kRead);
  for (const char* text :
       {"wait for lsn '0/1' with (mode 'PRIMARY_FLUSH')", "wait for lsn '0/1' with (mode primary_flush)", "repack t"})
    EXPECT_EQ(effect_of(text), (Effect{Control::standalone, Access::may_write})) << text;
}

TEST(PoolStarts, an_id_is_judged_by_the_later_boundaries) {
  EXPECT_EQ(validity_of(725, "a", "a:3"), IdValidity::same_start);
  EXPECT_EQ(validity_of(724, "a", "a:-,b:725"), IdValidity::earlier_start);
  EXPECT_EQ(validity_of(725, "a", "a:3,b:725,c:900"), IdValidity::excluded);
  EXPECT_EQ(validity_of(725, "a", "a:3,b:900,c:700"), IdValidity::excluded);
  for (const std::string_view starts : {"", "b:900", "a:3,b:-,c:900", "a:3,b"})
    EXPECT_EQ(validity_of(725, "a", starts), IdValidity::unknown) << starts;
}

TEST(PoolJournal, gives_up_above_the_limit) {
  Journal journal;
  journal.add(std::string(60, 'a'), 100);
  journal.add(std::string(40, 'b'), 100);
  EXPECT_EQ(journal.requests(), std::string(60, 'a') + std::string(40, 'b'));
  journal.add("c", 100);
  EXPECT_FALSE(journal.complete());
  EXPECT_TRUE(journal.requests().empty());
  journal.reset();
  EXPECT_TRUE(journal.complete());
}

TEST(PoolRecovery, does_not_ask_for_the_status_of_a_reused_id) {
  Recovery recovery = recovery_of(Outcome::commit_sent);
  EXPECT_EQ(recovery.inquiry("a:3,b:725"), "SELECT NULL");
  answer_inquiry(recovery, std::nullopt);
  EXPECT_EQ(recovery.next_action(), Action::repeat);
}

TEST(PoolRecovery, confirms_a_commit_of_the_same_start) {
  Recovery recovery = recovery_of(Outcome::commit_sent);
  for (const std::string_view status : {"in progress", "committed"}) {
    EXPECT_EQ(recovery.inquiry("a:3"), "SELECT pg_catalog.pg_xact_status('726')");
    EXPECT_EQ(answer_inquiry(recovery, status), status == "committed");
    EXPECT_EQ(recovery.next_action(), Action::inquire);
  }
  EXPECT_EQ(recovery.inquiry("a:3"), kSynchronousCommit);
  answer_inquiry(recovery, "1");
  EXPECT_EQ(recovery.next_action(), Action::complete);
}

TEST(PoolRecovery, a_missing_boundary_or_status_leaves_the_outcome_unknown) {
  for (const std::string_view starts : {"a:3,b:-", "a:3,b:900"}) {
    Recovery recovery = recovery_of(Outcome::commit_sent);
    recovery.inquiry(starts);
    answer_inquiry(recovery, std::nullopt);
    EXPECT_EQ(recovery.next_action(), Action::disconnect);
    EXPECT_TRUE(recovery.in_doubt());
  }
}

TEST(PoolRecovery, repeats_only_what_did_not_cause_the_crash) {
  for (const CrashReport report : {CrashReport::unavailable, CrashReport::named, CrashReport::not_named}) {
    Recovery recovery = recovery_of(Outcome::not_committed);
    recovery.note_crash_report(report);
    EXPECT_EQ(recovery.next_action(), report == CrashReport::not_named ? Action::repeat : Action::disconnect);
  }
}

TEST(PoolRecovery, continues_only_behind_identical_results) {
  const std::string received(10000, 'r');
  for (const std::string& again : {received + "new", "x" + received, received.substr(1)}) {
    Recovery recovery = recovery_of(Outcome::not_committed, received);
    std::string rest, shown;
    recovery.begin_repetition(rest);
    for (size_t at = 0; at < again.size(); at += 777)
      shown += recovery.filter(std::string_view(again).substr(at, 777), test_hash);
    EXPECT_EQ(shown, again.starts_with(received) ? "new" : "");
    EXPECT_EQ(recovery.allows_commit(), again.starts_with(received));
    EXPECT_EQ(recovery.next_action(), Action::abort);
  }
}

// The statement was mistaken for the server's last unnamed one. After a COMMIT, the client was told that the block had
// ended.
TEST(PoolRecovery, a_block_stays_failed_when_the_parse_of_a_named_statement_was_lost) {
  FailedTransaction::State state;
  state.in_block = true;
  state.portals.unnamed_statement = effect_of("COMMIT");
  FailedTransaction failure(state);
  std::string requests;
  wire::append_bind(requests, "", "named", {});
  wire::append_execute(requests, "");
  wire::append_sync(requests);
  std::string responses;
  failure.answer_outstanding(std::array{Request::parse}, false, responses);
  std::string_view input = requests;
  EXPECT_EQ(failure.answer(input, nullptr, responses), FailedTransaction::Next::input);
  EXPECT_EQ(responses.back(), 'E');
}

TEST(PoolRecovery, a_block_stays_failed_when_a_large_parse_replaces_an_unnamed_commit) {
  FailedTransaction::State state;
  state.in_block = true;
  state.portals.unnamed_statement = effect_of("COMMIT");
  FailedTransaction failure(state);
  std::string requests;
  wire::append_parse(requests, "", "SELECT '" + std::string(200'000, 'x') + "'", {});
  const size_t parse_size = requests.size();
  wire::append_bind(requests, "", "", {});
  wire::append_execute(requests, "");
  wire::append_sync(requests);
  std::string responses;
  for (std::string_view input :
       {std::string_view(requests).substr(0, parse_size - 10), std::string_view(requests).substr(parse_size - 10)})
    EXPECT_EQ(failure.answer(input, nullptr, responses), FailedTransaction::Next::input);
  EXPECT_TRUE(responses.ends_with('E'));
}

}  // namespace
}  // namespace pgdba::pool
