// The end of WAL on disk, compared with pg_waldump and with what PostgreSQL finds when it recovers.
#include <gtest/gtest.h>

#include <atomic>
#include <filesystem>

#include "base/postgres_versions.h"
#include "base/text.h"
#include "net/loop.h"
#include "os/files.h"
#include "pg/config/config_files.h"
#include "pg/config/parameter_check.h"
#include "pg/datadir/control.h"
#include "pg/wal/fork_segment.h"
#include "pg/wal/wal_end.h"
#include "pg/wal/wal_reader.h"
#include "unit/guardian/scratch.h"

namespace pgdba::pg {
namespace {

using namespace test;

class Wal : public testing::Test {
 protected:
  void SetUp() override {
    Output initdb = run({kBin + "/initdb", "-D", data_, "--no-sync", "-A", "trust", "-U", "postgres",
                         "--locale=C.UTF-8", "-E", "UTF8", "--wal-segsize=1"});
    ASSERT_EQ(initdb.status, 0) << initdb.text;
    std::ofstream(data_ + "/postgresql.conf", std::ios::app)
        << "fsync=off\nlisten_addresses=''\nunix_socket_directories='" << scratch_.path
        << "'\nautovacuum=off\ncheckpoint_timeout=1h\nmax_wal_size=1GB\nbgwriter_lru_maxpages=0\nsynchronous_commit="
           "on\n";
    start();
  }
  void start() {
    ASSERT_EQ(run({kBin + "/pg_ctl", "start", "-w", "-D", data_, "-l", scratch_.path + "/log"}).status, 0)
        << slurp(scratch_.path + "/log");
  }
  void stop(const char* mode) { ASSERT_EQ(run({kBin + "/pg_ctl", "stop", "-w", "-D", data_, "-m", mode}).status, 0); }
  std::string psql(const std::string& sql) {
    Output out = run({kBin + "/psql", "-XAtq", "-v", "ON_ERROR_STOP=1", "-h", scratch_.path, "-U", "postgres", "-d",
                      "postgres", "-c", sql});
    EXPECT_EQ(out.status, 0) << out.text;
    return std::string(trim(out.text));
  }
  // Of a checkpoint record, with the alignment of the next record's start.
  [[nodiscard]] uint64_t checkpoint_bytes() const { return pg_has(major_of(data_), PgFeature::dynamic_logical_decoding) ? 128 : 120; }
  ControlData control() {
    Install install = find_install(kBin).value();
    auto read = net::run_blocking(loop_, read_control(loop_, install, data_, loop_.after(5s)), loop_.after(6s));
    EXPECT_TRUE(read) << read.error().text;
    return read.value_or(ControlData{});
  }
  WalEnd end() {
    Layout layout{.data_dir = data_, .state_dir = {}, .run_dir = {}};
    auto found = find_wal_end(layout, control(), read_histories(layout).value(), stop_);
    EXPECT_TRUE(found) << found.error().text;
    return found.value_or(WalEnd{});
  }

  Scratch scratch_;
  std::string data_ = scratch_.path + "/data";
  net::Loop loop_;
  std::atomic<bool> stop_ = false;
};

TEST_F(Wal, EndsWhereTheServerEnded) {
  psql("create table t as select generate_series(1, 20000) i, repeat('x', 300) x");
  psql("select pg_switch_wal()");
  for (int i = 0; i < 20; ++i) {
    psql("insert into t select i, repeat('y', 4000 + " + std::to_string(i * 977) + ") from generate_series(1, 3) i");
    if (i % 7 == 3) psql("checkpoint");
    std::string flushed = psql("select pg_current_wal_flush_lsn()");
    // Looked at while nothing writes: both ends are the same, up to the header of a page that begins there. PostgreSQL's own
    // processes may write a record in between; then once more.
    std::string inserted;
    WalEnd found;
    do {
      inserted = psql("select pg_current_wal_insert_lsn()");
      found = end();
    } while (inserted != psql("select pg_current_wal_insert_lsn()"));
    EXPECT_EQ(found.timeline, 1U);
    Lsn live = parse_lsn(inserted).value();
    if (live.bytes % 8192 == 24 || live.bytes % 8192 == 40) live.bytes = live.bytes / 8192 * 8192;
    EXPECT_EQ(format_lsn(found.lsn), format_lsn(live)) << "flushed " << flushed;
  }
  stop("immediate");
  WalEnd crashed = end();
  EXPECT_EQ(control().file.state, model::ControlState::in_production);
  start();
  std::string log = slurp(scratch_.path + "/log");
  // "redo done at X": the start of the last record. Recovery read nothing beyond our end.
  EXPECT_NE(log.find("redo done at"), std::string::npos) << log;
  stop("fast");
  WalEnd clean = end();
  EXPECT_GT(clean.lsn, crashed.lsn);
  ControlData after = control();
  EXPECT_EQ(after.file.state, model::ControlState::shut_down);
  EXPECT_EQ(after.file.checkpoint, after.redo);
  EXPECT_EQ(clean.records, 1U) << "only the shutdown checkpoint";
  EXPECT_EQ(clean.lsn.bytes - after.file.checkpoint.bytes, checkpoint_bytes());
}

TEST_F(Wal, ATornTailIsNotCounted) {
  psql("create table t (x text)");
  psql("insert into t select repeat('z', 1000) from generate_series(1, 50)");
  stop("immediate");
  WalEnd whole = end();
  uint64_t segment = 1 << 20;
  std::string file = fmt::format("{}/pg_wal/00000001{:08X}{:08X}", data_, whole.lsn.bytes >> 32,
                                 (whole.lsn.bytes & 0xFFFFFFFF) / segment);
  // The last bytes of the last record were never written.
  std::fstream io(file, std::ios::in | std::ios::out | std::ios::binary);
  io.seekp(static_cast<std::streamoff>(whole.lsn.bytes % segment) - 16);
  io.write("????????", 8);
  io.close();
  WalEnd torn = end();
  EXPECT_LT(torn.lsn, whole.lsn);
  EXPECT_EQ(torn.records + 1, whole.records);
  stop_ = true;
  Layout layout{.data_dir = data_, .state_dir = {}, .run_dir = {}};
  EXPECT_EQ(find_wal_end(layout, control(), {}, stop_).error().code, Errc::cancelled);
}

TEST_F(Wal, FollowsTimelines) {
  psql("create table t (i int)");
  stop("fast");
  std::ofstream(data_ + "/standby.signal");
  start();
  psql("select pg_promote()");
  psql("insert into t values (1)");
  Lsn live = parse_lsn(psql("select pg_current_wal_insert_lsn()")).value();
  std::string history = slurp(data_ + "/pg_wal/00000002.history");
  stop("immediate");
  Layout layout{.data_dir = data_, .state_dir = {}, .run_dir = {}};
  // pg_control may still be on the old timeline, from whose redo point the reading starts.
  WalEnd found = end();
  EXPECT_EQ(found.timeline, 2U);
  // PostgreSQL's own processes may have added a record (a snapshot of running transactions) before the end.
  EXPECT_GE(found.lsn, live);
  EXPECT_LT(found.lsn.bytes, live.bytes + 512);
  // The same, as if the checkpoint after the promotion had not been made: it begins on timeline 1 and goes over.
  ControlData old = control();
  old.file.timeline = 1;
  auto histories = read_histories(layout).value();
  ASSERT_EQ(histories.size(), 1U) << history;
  old.redo = Lsn{histories[0].ends.at(1).bytes - checkpoint_bytes()};
  auto across = find_wal_end(layout, old, histories, stop_);
  ASSERT_TRUE(across) << across.error().text;
  EXPECT_EQ(across->timeline, 2U);
  EXPECT_EQ(format_lsn(across->lsn), format_lsn(found.lsn));
}

// The search ended at the start of the fork's segment, so a member that crashed soon after its promotion reported too
// little WAL.
TEST_F(Wal, FollowsTimelinesWhoseLastSegmentsWereRenamed) {
  std::ofstream(data_ + "/postgresql.conf", std::ios::app) << "archive_mode=on\narchive_command=false\n";
  stop("fast");
  const ControlData before = control();
  start();
  psql("create table t as select repeat('x', 1000) from generate_series(1, 1500)");
  for (uint32_t timeline = 2; timeline <= 3; ++timeline) {
    stop("fast");
    std::ofstream(data_ + "/standby.signal");
    start();
    psql("select pg_promote()");
    EXPECT_EQ(psql("select count(*) from pg_ls_waldir() where name like '%.partial'"), std::to_string(timeline - 1));
  }
  stop("fast");
  const Layout layout{.data_dir = data_, .state_dir = {}, .run_dir = {}};
  const auto found = find_wal_end(layout, before, read_histories(layout).value(), stop_);
  ASSERT_TRUE(found) << found.error().text;
  EXPECT_EQ(found->timeline, 3U);
  EXPECT_EQ(found->lsn.bytes, end().lsn.bytes);
}

// A rewound member reported the end of its abandoned WAL, and lost an election to a member that lacked a commit.
TEST_F(Wal, IgnoresWalThatARewindHasUndone) {
  psql("alter system set wal_keep_size = '16MB'");  // the abandoned WAL can cross into another segment
  stop("fast");
  ControlData rewound = control();
  const std::string copy = scratch_.path + "/copy";
  ASSERT_EQ(run({"/bin/cp", "-a", data_, copy}).status, 0);
  start();
  psql("create table abandoned as select generate_series(1, 1000)");
  stop("fast");
  const std::string abandoned = std::exchange(data_, copy);
  std::ofstream(data_ + "/standby.signal");
  start();
  psql("select pg_promote()");
  stop("fast");
  const WalEnd expected = end();
  ASSERT_EQ(run({"/bin/cp", "-a", abandoned + "/pg_wal", data_}).status, 0);

  const Layout layout{.data_dir = data_, .state_dir = {}, .run_dir = {}};
  const auto histories = read_histories(layout).value();
  EXPECT_EQ(find_wal_end(layout, rewound, histories, stop_).value().timeline, 1U) << "not rewound yet";
  rewound.min_recovery_timeline = 2;
  const WalEnd found = find_wal_end(layout, rewound, histories, stop_).value();
  EXPECT_EQ(found.timeline, 2U);
  EXPECT_EQ(found.lsn, expected.lsn);
}

// A member won an election with the end of the old timeline, and was promoted at the end of the new timeline's file.
TEST_F(Wal, RecoveryReachesTheReportedEndIfANewTimelineWasOnlyPartlyReceived) {
  psql("select pg_switch_wal()");
  psql("create table t as select generate_series(1, 2000)");
  stop("immediate");
  const WalEnd reported = end();
  const uint64_t size = control().segment_size;
  const auto path = [&](uint32_t timeline) { return data_ + "/pg_wal/" + wal_file_name(timeline, reported.lsn.bytes / size, size); };
  std::string received = slurp(path(1)).substr(0, reported.lsn.bytes % size / 2);
  received.resize(size);
  std::ofstream(path(2), std::ios::binary) << received;
  std::ofstream(data_ + "/pg_wal/00000002.history") << "1\t" << format_lsn(reported.lsn) << "\tpromoted\n";
  EXPECT_EQ(end().lsn, reported.lsn);

  ASSERT_TRUE(complete_fork_segments(Layout{.data_dir = data_, .state_dir = {}, .run_dir = {}}, size));
  std::ofstream(data_ + "/standby.signal");
  start();
  psql("select pg_promote()");
  EXPECT_EQ(psql("select count(*) from t"), "2000");
}

TEST_F(Wal, FindsAnIncompleteRecordAndTheGapAfterIt) {
  psql("select pg_switch_wal()");
  psql("create table t()");
  psql("select pg_logical_emit_message(true, 'test', repeat('x', 2500000))");
  stop("immediate");
  EXPECT_FALSE(end().tail.incomplete_record);
  const uint64_t size = control().segment_size, last = end().lsn.bytes / size;
  const auto path = [&](uint32_t timeline, uint64_t segment) { return data_ + "/pg_wal/" + wal_file_name(timeline, segment, size); };
  std::filesystem::rename(path(1, last), path(2, last));
  const WalEnd fork = end();
  EXPECT_TRUE(fork.tail.incomplete_record);
  EXPECT_TRUE(fork.tail.beyond_gap.empty());

  std::ofstream(data_ + "/pg_wal/00000002.history") << "1\t" << format_lsn(fork.lsn) << "\tpromoted\n";
  EXPECT_TRUE(end().tail.beyond_gap.empty()) << "the file has the parent's pages, as after recycling";
  std::fstream(path(2, last), std::ios::in | std::ios::out).seekp(4).put(2);  // xlp_tli
  EXPECT_EQ(end().tail.beyond_gap, std::vector{path(2, last)});
  std::ofstream(path(2, fork.lsn.bytes / size)) << std::string(size, '\0');
  EXPECT_FALSE(end().tail.incomplete_record);
  EXPECT_EQ(end().tail.beyond_gap, std::vector{path(2, last)});
  const std::string earlier = slurp(path(1, last - 1));
  std::filesystem::remove(path(1, last - 1));  // as recovery does when it changes the timeline
  EXPECT_EQ(end().tail.beyond_gap, std::vector{path(2, last)});
  std::ofstream(path(2, last)) << earlier;  // as if it had been recycled
  EXPECT_TRUE(end().tail.beyond_gap.empty());

  // Interrupted promotions leave empty timelines.
  std::filesystem::remove(path(2, fork.lsn.bytes / size));
  std::string history = slurp(data_ + "/pg_wal/00000002.history");
  for (const uint32_t timeline : {3U, 4U}) {
    history += fmt::format("{}\t{}\tpromoted\n", timeline - 1, format_lsn(fork.lsn));
    std::ofstream(fmt::format("{}/pg_wal/{:08X}.history", data_, timeline)) << history;
    const std::string file = path(timeline, last - 1);
    std::ofstream(file) << earlier;
    std::fstream(file, std::ios::in | std::ios::out).seekp(4).put(static_cast<char>(timeline));
    EXPECT_EQ(end().tail.beyond_gap, std::vector{file});
    std::filesystem::remove(file);
  }
}

TEST_F(Wal, ParametersThatPostgresRefusesAreLeftOut) {
  Install install = find_install(kBin).value();
  std::map<std::string, std::string> wanted{
      {"work_mem", "8MB"},        {"no_such_setting", "1"},          {"max_connections", "many"},
      {"log_min_messages", "x"}, {"pg_stat_statements.max", "100"}, {"shared_buffers", "-5"}};
  auto checked = net::run_blocking(loop_, check_parameters(loop_, install, scratch_.path, wanted, loop_.after(5s)),
                                   loop_.after(6s));
  ASSERT_TRUE(checked) << checked.error().text;
  EXPECT_EQ(checked->good,
            (std::map<std::string, std::string>{{"pg_stat_statements.max", "100"}, {"work_mem", "8MB"}}));
  EXPECT_EQ(checked->warnings.size(), 4U);
  for (const std::string& warning : checked->warnings) std::cout << warning << "\n";
}

// The check itself failed, so no later change of a parameter took effect.
TEST_F(Wal, AHugeValueAndManyUnknownNamesAreLeftOut) {
  std::map<std::string, std::string> wanted{{"a.big", std::string(140'000, 'x')}, {"work_mem", "8MB"}};
  for (int i = 0; i < 5000; ++i) wanted["unknown_" + std::to_string(i)] = "1";
  const Install install = find_install(kBin).value();
  const auto checked = net::run_blocking(
      loop_, check_parameters(loop_, install, scratch_.path, wanted, loop_.after(60s)), loop_.after(61s));
  ASSERT_TRUE(checked) << checked.error().text;
  EXPECT_EQ(checked->good, (std::map<std::string, std::string>{{"work_mem", "8MB"}}));
}

// One run of postgres for each of them exceeded the deadline.
TEST_F(Wal, ManyInvalidValuesAndCustomNamesNeedFewRuns) {
  std::map<std::string, std::string> wanted{{"log_min_messages", "panic"}};
  for (const char* name : {"enable_seqscan", "enable_sort", "enable_hashjoin", "enable_nestloop", "fsync", "jit",
                           "autovacuum", "log_duration", "temp_buffers", "max_connections", "lock_timeout"})
    wanted[name] = "invalid";
  for (int i = 0; i < 100'000; ++i) wanted["custom.name_" + std::to_string(i)] = "1";
  const std::string runs = scratch_.path + "/runs";
  Install install = find_install(kBin).value();
  const std::string script = fmt::format("#!/bin/sh\necho >> {}\nexec {} \"$@\"\n", runs, install.program("postgres"));
  install.bin_dir = scratch_.path;
  ASSERT_TRUE(os::write_atomic(install.program("postgres"), script, 0700));
  const auto checked = net::run_blocking(
      loop_, check_parameters(loop_, install, scratch_.path, wanted, loop_.after(60s)), loop_.after(61s));
  ASSERT_TRUE(checked) << checked.error().text;
  EXPECT_EQ(checked->good.size(), 100'001U);
  EXPECT_EQ(checked->warnings.size(), 11U);
  EXPECT_EQ(os::read_file(runs).value().size(), 2U);
}

// The check ended at an error that named no parameter, and the unchecked ones then blocked every reload.
TEST_F(Wal, AParameterIsLeftOutIfItsErrorDoesNotNameIt) {
  const std::map<std::string, std::string> wanted{
      {"a.mark", "1"}, {"default_with_oids", "on"}, {"work_mem", "8MB"}, {"zz_typo", "1"}};
  const Install install = find_install(kBin).value();
  const auto checked = net::run_blocking(
      loop_, check_parameters(loop_, install, scratch_.path, wanted, loop_.after(10s)), loop_.after(11s));
  ASSERT_TRUE(checked) << checked.error().text;
  EXPECT_EQ(checked->good, (std::map<std::string, std::string>{{"a.mark", "1"}, {"work_mem", "8MB"}}));
}

}  // namespace
}  // namespace pgdba::pg
