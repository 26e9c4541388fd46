#include "backup/span.h"

#include <gtest/gtest.h>

#include <algorithm>

#include "backup/restore.h"

namespace pgdba::backup {
namespace {

// As pgBackRest 2.45 prints it.
constexpr const char* kInfo =
    R"([{"archive":[{"database":{"id":1,"repo-key":1},"id":"15-1","max":"000000020000000000000008","min":"000000020000000000000005"}],
"backup":[{"archive":{"start":"000000020000000000000007","stop":"000000020000000000000007"},"backrest":{"format":5,"version":"2.45"},
"database":{"id":1,"repo-key":1},"error":false,"info":{"delta":23015726,"repository":{"delta":2824766,"size":2824766},"size":23015726},
"label":"20261224-155903F","lsn":{"start":"0/7000028","stop":"0/7000138"},"prior":null,"reference":null,
"timestamp":{"start":1798127943,"stop":1798127954},"type":"full"}],"cipher":"none","db":[{"id":1,"repo-key":1,"system-id":7722900608666324411,"version":"15"}],
"name":"src-abc","repo":[{"cipher":"none","key":1,"status":{"code":0,"message":"ok"}}],"status":{"code":0,"lock":{"backup":{"held":false}},"message":"ok"}}])";

constexpr const char* kArchive =
    R"({".":{"type":"path"},"0000000100000000":{"type":"path"},
"0000000100000000/000000010000000000000005.partial-ce9c8e67e08d8baf7431c7f0cc75c61df7fbe8f4.zst":{"type":"file","size":2559,"time":1798127938},
"00000002.history":{"type":"file","size":41,"time":1798127938},"0000000200000000":{"type":"path"},
"0000000200000000/000000020000000000000005-bb8e984c26237bdca5bc47de51c1751a8098552e.zst":{"type":"file","size":3045,"time":1798127940},
"0000000200000000/000000020000000000000007-0c5822cc14bd73bd58f152a826c543f24c22e3c1.zst":{"type":"file","size":701,"time":1798127954},
"0000000200000000/000000020000000000000007.00000028.backup":{"type":"file","size":371,"time":1798127954}})";

WallTime second(int64_t s) {
  return WallTime(std::chrono::seconds(s));
}

Backup made(const char* label, const char* first, const char* last, int64_t stop) {
  Backup out;
  out.label = label, out.wal_start = first, out.wal_stop = last, out.stop = second(stop);
  return out;
}

TEST(Info, ReadsWhatPgBackRestSays) {
  auto stanzas = parse_info(kInfo);
  ASSERT_TRUE(stanzas) << stanzas.error().text;
  ASSERT_EQ(stanzas->size(), 1U);
  const Stanza& stanza = stanzas->front();
  EXPECT_EQ(stanza.name, "src-abc");
  EXPECT_EQ(stanza.postgres, "15");
  EXPECT_EQ(stanza.archive_id, "15-1");
  EXPECT_EQ(stanza.problem, "");
  ASSERT_EQ(stanza.backups.size(), 1U);
  EXPECT_EQ(stanza.backups[0].label, "20261224-155903F");
  EXPECT_EQ(stanza.backups[0].stop, second(1798127954));
  EXPECT_EQ(stanza.backups[0].lsn_stop, 0x7000138U);
  EXPECT_EQ(stanza.backups[0].size, 23015726U);
  EXPECT_EQ(stanza.backups[0].stored, 2824766U);
  EXPECT_FALSE(stanza.backups[0].damaged);
}

TEST(Info, MissingStanzaIsAProblemAndAnEmptyOneIsNone) {
  EXPECT_EQ(parse_info(R"([{"name":"a","status":{"code":1,"message":"missing stanza path"}}])").value()[0].problem,
            "missing stanza path");
  EXPECT_EQ(parse_info(R"([{"name":"a","status":{"code":2,"message":"no valid backups"}}])").value()[0].problem, "");
  EXPECT_FALSE(parse_info("ERROR"));
}

TEST(Archive, HasWholeSegmentsOnly) {
  auto archive = parse_archive(kArchive);
  ASSERT_TRUE(archive);
  EXPECT_EQ(archive->timeline, 2U);
  ASSERT_EQ(archive->segments.size(), 2U) << "a .partial and a .backup are no segments";
  EXPECT_EQ(archive->segments.at("000000020000000000000007"), second(1798127954));
}

TEST(Spans, GoOnAcrossAFailover) {
  Archive archive;
  archive.timeline = 2;
  // Timeline 1 was left in segment 4, which only the new timeline has as a whole.
  for (const char* name :
       {"000000010000000000000002", "000000010000000000000003", "000000020000000000000004", "000000020000000000000005"})
    archive.segments[name] = second(100 + name[23]);
  const auto forks = parse_forks("1\t0/4001000\tno recovery target specified\n");
  ASSERT_EQ(forks.size(), 1U);
  const auto found = spans({made("A", "000000010000000000000002", "000000010000000000000002", 60),
                            made("B", "000000020000000000000005", "000000020000000000000005", 70)},
                           archive, forks);
  ASSERT_EQ(found.size(), 1U);
  EXPECT_EQ(found[0].backups, (std::vector<std::string>{"A", "B"}));
  EXPECT_EQ(found[0].from, second(60));
  EXPECT_EQ(found[0].to, second(100 + '5'));
  EXPECT_EQ(found[0].missing, "");
}

// Backups before such a timeline were in no span, so no gap was reported.
TEST(Spans, EndAtATimelineWithoutItsHistoryFile) {
  Archive archive;
  archive.timeline = 4;
  for (const char* name :
       {"000000010000000000000002", "000000020000000000000003", "000000030000000000000004", "000000040000000000000005"})
    archive.segments[name] = second(100 + name[23]);
  const Backup first = made("A", "000000010000000000000002", "000000010000000000000002", 60);
  const Backup third = made("B", "000000030000000000000004", "000000030000000000000004", 70);
  const Backup fourth = made("C", "000000040000000000000005", "000000040000000000000005", 80);
  const auto only_second = [](uint32_t timeline) { return parse_forks(timeline == 2 ? "1\t0/3001000\tx\n" : ""); };

  const auto gaps = find_history_gaps({first, third, fourth}, archive, {}, only_second);
  ASSERT_EQ(gaps.size(), 2U);
  EXPECT_EQ(gaps[0].spans.back().backups, std::vector<std::string>{"A"});
  EXPECT_EQ(gaps[0].spans.back().to, second(100 + '3'));
  EXPECT_EQ(gaps[0].spans.back().missing, "00000003.history");
  EXPECT_EQ(gaps[1].spans.back().backups, std::vector<std::string>{"B"});
  EXPECT_EQ(gaps[1].spans.back().missing, "00000004.history");

  // The newest history file alone would close this gap.
  EXPECT_EQ(find_history_gaps({first}, archive, {}, only_second).at(0).spans.back().missing, "00000004.history");
  EXPECT_TRUE(find_history_gaps({fourth}, archive, {}, only_second).empty());
  EXPECT_TRUE(find_history_gaps({first}, archive, parse_forks("1\t0/3001000\tx\n"), only_second).empty());
}

TEST(Spans, EndAtAGap) {
  Archive archive;
  for (const char* name :
       {"0000000100000000000000FE", "0000000100000000000000FF", "000000010000000100000001", "000000010000000100000002"})
    archive.segments[name] = second(100 + name[23]);
  const auto found = spans({made("A", "0000000100000000000000FE", "0000000100000000000000FE", 60),
                            made("B", "000000010000000100000001", "000000010000000100000001", 180)},
                           archive, {});
  ASSERT_EQ(found.size(), 2U);
  EXPECT_EQ(found[0].missing, "000000010000000100000000");
  EXPECT_EQ(found[0].to, second(100 + 'F'));
  EXPECT_EQ(found[1].backups, std::vector<std::string>{"B"});
  EXPECT_EQ(found[1].missing, "");
}

TEST(Spans, BackupOnAnAbandonedTimelineIsNeverChosen) {
  Archive archive;
  archive.timeline = 2;
  for (const char* name : {"000000010000000000000003", "000000010000000000000004", "000000010000000000000005",
                           "000000020000000000000004", "000000020000000000000005"})
    archive.segments[name] = second(200);
  const std::vector<Fork> forks = {{1, 0x4001000}};
  std::vector<Backup> backups = {made("A", "000000010000000000000003", "000000010000000000000003", 50),
                                 made("lost", "000000010000000000000005", "000000010000000000000005", 60)};
  backups[0].lsn_stop = 0x3000100, backups[1].lsn_stop = 0x5000100;
  mark_abandoned(backups, archive, forks);
  EXPECT_TRUE(!backups[0].abandoned && backups[1].abandoned);
  const auto found = spans(backups, archive, forks);
  ASSERT_EQ(found.size(), 1U);
  for (const auto kind : {RecoveryTarget::Kind::latest, RecoveryTarget::Kind::time, RecoveryTarget::Kind::lsn,
                          RecoveryTarget::Kind::name}) {
    const RecoveryTarget target{kind, second(61), Lsn{0x5000200}, "point"};
    EXPECT_EQ(choose_backup(target, backups, found, false).value_or("none"), "A");
    EXPECT_FALSE(check_backup_reaches(backups[1], target));
  }
  const WalRoute route = route_from(backups[0], archive, forks, backups);
  ASSERT_EQ(route.files.size(), 3U);
  EXPECT_EQ(route.files[1].name, "000000020000000000000004");
  EXPECT_EQ(route.timeline_of(0x4000FF8), 1U);
  EXPECT_EQ(route.timeline_of(0x4001000), 2U);
}

TEST(Spans, BackupWithoutItsOwnWalIsNotOffered) {
  Archive archive;
  for (const char* name : {"000000010000000000000002", "000000010000000000000003", "000000010000000000000005"})
    archive.segments[name] = second(200);
  const std::vector<Backup> backups = {made("A", "000000010000000000000002", "000000010000000000000002", 50),
                                       made("B", "000000010000000000000003", "000000010000000000000004", 60)};
  EXPECT_EQ(choose_backup({}, backups, spans(backups, archive, {}), false).value_or("none"), "A");
}

TEST(Spans, TimelineOfAnotherCopyIsIgnored) {
  Archive archive;
  archive.timeline = 2;
  archive.segments = {{"000000010000000000000005", second(300)}, {"000000020000000000000004", second(100)}};
  std::vector<Backup> backups = {made("A", "000000010000000000000005", "000000010000000000000005", 300)};
  const auto timeline = [&](int64_t backup_start, uint32_t primary) {
    Archive copy = archive;
    backups[0].start = second(backup_start);
    drop_foreign_timelines(copy, backups, primary);
    return copy.timeline;
  };
  EXPECT_EQ(timeline(90, 0), 2U) << "a failover after the backup";
  EXPECT_EQ(timeline(90, 1), 1U);
  EXPECT_EQ(timeline(290, 0), 1U);
  EXPECT_EQ(timeline(290, 2), 2U);
}

TEST(Forks, PositionsNeverDecrease) {
  const auto forks = parse_forks("1\t0/9000000\tno recovery target specified\n2\t0/3000100\tbefore 2026-12-18\n");
  ASSERT_EQ(forks.size(), 2U);
  EXPECT_EQ(forks[0].end, 0x3000100U);
}

class Choice : public testing::Test {
 protected:
  Choice() {
    for (const auto& [label, stop] : {std::pair{"A", 100}, {"B", 200}, {"C", 400}}) {
      backups.push_back(made(label, "", "", stop));
      backups.back().lsn_stop = static_cast<uint64_t>(stop);
    }
    before.from = second(100), before.to = second(300), before.backups = {"A", "B"},
    before.missing = "000000010000000000000009";
    after.from = second(400), after.to = second(500), after.backups = {"C"};
  }
  std::string at(int64_t time, bool grows = false) const {
    RecoveryTarget target;
    target.kind = RecoveryTarget::Kind::time;
    target.time = second(time);
    return choose_backup(target, backups, {before, after}, grows).value_or("none");
  }
  std::vector<Backup> backups;
  Span before, after;
};

TEST_F(Choice, IsTheNewestBackupBeforeTheTarget) {
  EXPECT_EQ(at(150), "A");
  EXPECT_EQ(at(250), "B");
  EXPECT_EQ(at(450), "C");
  EXPECT_EQ(at(200), "A") << "B may have ended within that second";
}

TEST_F(Choice, NoneLeadsIntoAGapOrBehindTheArchive) {
  EXPECT_EQ(at(50), "none");
  EXPECT_EQ(at(350), "none");
  EXPECT_EQ(at(350, true), "none");
  EXPECT_EQ(at(600), "none");
  EXPECT_EQ(at(600, true), "C") << "the cluster has just archived the rest";
}

TEST_F(Choice, ByLsn) {
  RecoveryTarget target;
  target.kind = RecoveryTarget::Kind::lsn;
  target.lsn = Lsn{250};
  EXPECT_EQ(choose_backup(target, backups, {before, after}, false).value(), "B");
  target.lsn = Lsn{50};
  EXPECT_FALSE(choose_backup(target, backups, {before, after}, false));
}

TEST(Restore, NeverArchivesAndNeverWritesIntoOldTablespaces) {
  const auto arguments = restore_arguments({"A", {}, "/new/data"});
  for (const char* needed :
       {"--archive-mode=off", "--tablespace-map-all=/new/data.tablespaces", "--set=A", "--pg1-path=/new/data"})
    EXPECT_NE(std::ranges::find(arguments, needed), arguments.end()) << needed;
}

TEST(Output, ErrorsAndHintsWithoutTheirNumbers) {
  EXPECT_EQ(problem_in(
                "P00   INFO: begin\nERROR: [055]: unable to open missing file\n       HINT: does this stanza exist?\n"),
            "unable to open missing file; does this stanza exist?");
  EXPECT_EQ(problem_in("ERROR: [042]: unable to get 19:\n       unexpected eof\n"), "unable to get 19: unexpected eof");
  EXPECT_EQ(problem_in("initdb: it is full\n"), "initdb: it is full");
}

TEST(Output, Percent) {
  EXPECT_EQ(
      percent_in("P01 DETAIL: backup file /x/1 (8KB, 3.50%)\nP01 DETAIL: backup file /x/2 (8KB, 43.21%) checksum ab\n"),
      43);
  EXPECT_EQ(percent_in("P00   INFO: begin"), 0);
}

}  // namespace
}  // namespace pgdba::backup
