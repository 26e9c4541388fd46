// Each check fires on its example and keeps quiet without; what a person reads has every value filled in.
#include "doctor/checks.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <set>

#include "doctor/tables.h"

namespace pgdba::doctor {
namespace {

using Values = std::vector<std::pair<const char*, const char*>>;

struct Example {
  const char* check;
  const char* table;  // of tables.h; null: the check's own query
  Values ill;
  Urgency urgency;
  Values well;
  const char* part;  // of text or command
};

const std::vector<Example> kExamples = {
    {"quorum", kQuorum, {{"text", "etcd has no quorum"}, {"fix", "pgdba start"}}, Urgency::now, {}, "pgdba start"},
    {"failure",
     kProblems,
     {{"text", "b is crashed: its WAL cannot be read"}, {"state", "crashed"}, {"remedy", "pgdba cluster reinit b"}},
     Urgency::now,
     {{"text", "b is crashed"}, {"state", "crashed"}},
     "cannot be read\npgdba cluster reinit b"},
    {"connect",
     kUnchecked,
     {{"text", "too many clients"}, {"refused", "t"}, {"remedy", "pgdba cluster restart b"}},
     Urgency::now,
     {{"text", "timeout"}, {"refused", "f"}},
     "b does not accept new connections: too many clients"},
    {"unchecked",
     kUnchecked,
     {{"text", "timeout"}, {"refused", "f"}, {"remedy", "pgdba logs b"}},
     Urgency::soon,
     {{"text", "too many clients"}, {"refused", "t"}},
     "could not run: timeout"},
    {"unchecked",
     kUnchecked,
     {{"text", "no password supplied"}, {"refused", "f"}, {"no_credentials", "t"}, {"remedy", "pgdba doctor"}},
     Urgency::advice,
     {},
     "could not run: no password supplied"},
    {"durability",
     nullptr,
     {{"name", "synchronous_commit"}, {"setting", "local"}, {"mode", "on"}, {"origin", "on b"}, {"reset", "reset"}},
     Urgency::now,
     {{"name", "synchronous_commit"}, {"setting", "local"}, {"mode", "off"}},
     "synchronous_commit is local on b"},
    {"durability",
     nullptr,
     {{"name", "fsync"}, {"setting", "off"}, {"origin", "on b"}, {"reset", "reset"}},
     Urgency::now,
     {{"name", "fsync"}, {"setting", "on"}},
     "fsync is off on b"},
    {"read-only",
     nullptr,
     {{"name", "default_transaction_read_only"}, {"setting", "on"}, {"origin", "on b"}, {"reset", "reset"}},
     Urgency::now,
     {{"setting", "off"}},
     "default_transaction_read_only is on"},
    {"replay", nullptr, {{"code", "replay_paused"}}, Urgency::soon, {}, "pg_wal_replay_resume()"},
    {"commit override",
     nullptr,
     {{"setting", "OFF"}, {"scope", "role app"}, {"statement", "alter role app reset synchronous_commit"}},
     Urgency::soon,
     {{"setting", "remote_apply"}},
     "-c 'alter role app reset synchronous_commit'"},
    {"no effect",
     kIneffective,
     {{"text", "tll: unknown"}, {"removal", "tll=null"}, {"mistake", "t"}},
     Urgency::soon,
     {},
     "config set tll=null --name x"},
    {"no effect",
     kIneffective,
     {{"text", "failsafe_mode: no effect"}, {"removal", "failsafe_mode=null"}, {"mistake", "f"}},
     Urgency::advice,
     {},
     "failsafe_mode=null"},
    {"access rules", kAccess, {{"inactive_rules", "a b"}}, Urgency::soon, {{"inactive_rules", ""}}, "set 'a b'"},
    {"client TLS", kAccess, {{"tls_unset", "t"}}, Urgency::advice, {{"tls_unset", "f"}}, "require_tls=superuser"},
    {"configuration access", kAccess, {{"config_open", "t"}}, Urgency::advice, {{"config_open", "f"}}, "login=true"},
    {"strict mode",
     kCluster,
     {{"members", "3"}, {"mode", "on"}, {"strict", "unset"}},
     Urgency::advice,
     {{"members", "2"}},
     "pgdba_strict.default=true"},
    {"first backup", kBackups, {{"completed", "f"}}, Urgency::now, {{"completed", "t"}}, "none has completed"},
    {"leader", kProblems, {{"code", "no_leader"}}, Urgency::now, {}, "recover --dry-run --name x"},
    {"down",
     kProblems,
     {{"text", "b is stopped"}, {"part", "b"}, {"state", "stopped"}},
     Urgency::now,
     {},
     "pgdba start b"},
    {"frozen",
     kProblems,
     {{"text", "b is frozen"}, {"part", "b"}, {"state", "frozen"}},
     Urgency::now,
     {},
     "pgdba thaw b --name x"},
    {"coming", kProblems, {{"text", "b is starting"}, {"state", "starting"}}, Urgency::soon, {}, "cannot take over"},
    {"status",
     kProblems,
     {{"text", "b is running but not streaming"}, {"state", "running"}},
     Urgency::now,
     {},
     "pgdba logs b"},
    {"sync",
     kCluster,
     {{"members", "3"}, {"in_sync", "0"}, {"mode", "on"}},
     Urgency::now,
     {{"members", "3"}, {"in_sync", "1"}, {"mode", "on"}},
     "no synchronous standby"},
    {"sync",
     kFlow,
     {{"code", "no_sync_standby"}, {"text", "no synchronous standby"}},
     Urgency::now,
     {{"code", "replica_stalled"}},
     "logs"},
    {"stalled",
     kFlow,
     {{"code", "replica_stalled"}, {"text", "b is stalled"}},
     Urgency::now,
     {{"code", "no_sync_standby"}},
     "logs b"},
    {"commits",
     kFlow,
     {{"code", "commits_waiting"}, {"text", "commits wait"}},
     Urgency::now,
     {{"code", "no_sync_standby"}},
     "logs b"},
    {"lag",
     kMembers,
     {{"lag_bytes", "1073741824"}, {"lag_seconds", "600"}},
     Urgency::soon,
     {{"lag_bytes", "1073741824"}, {"lag_seconds", "2"}},
     "1.0 GB and 10 min"},
    {"restart",
     kMembers,
     {{"waits_for", "max_connections 100 → 200"}},
     Urgency::soon,
     {{"waits_for", ""}},
     "restart --pending"},
    {"old backup",
     kBackups,
     {{"age", "200000"}, {"too_old", "172800"}},
     Urgency::soon,
     {{"age", "90000"}, {"too_old", "172800"}},
     "pgdba backup"},
    {"no backup", kBackups, {{"archives", "f"}}, Urgency::advice, {{"archives", "t"}}, "backup enable"},
    {"drill", kBackups, {{"drilled", "f"}}, Urgency::advice, {{"drilled", "t"}}, "backup drill"},
    {"pause",
     kCluster,
     {{"members", "1"}, {"paused", "t"}},
     Urgency::soon,
     {{"members", "1"}, {"paused", "f"}},
     "cluster resume"},
    {"warning", kWarnings, {{"text", "something"}}, Urgency::soon, {}, "pgdba logs b"},
    {"warning", kWarnings, {{"text", "its WAL is gone: pgdba cluster reinit b"}}, Urgency::soon, {}, "reinit b"},
    {"asynchronous",
     kCluster,
     {{"members", "2"}, {"mode", "off"}},
     Urgency::advice,
     {{"members", "1"}, {"mode", "off"}},
     "synchronous_mode=quorum"},
    {"failure-timeout",
     kCluster,
     {{"mode", "on"}, {"replica_lease", "off"}},
     Urgency::advice,
     {{"mode", "on"}, {"replica_lease", "on"}},
     "failure_timeout=1.5"},
    {"disk",
     kDisks,
     {{"place", "/data x"}, {"free", "1000000"}, {"total", "1000000000000"}},
     Urgency::now,
     {{"place", "/d"}, {"free", "600000000000"}, {"total", "1000000000000"}},
     "'/data x'"},
    {"disk",
     kDisks,
     {{"place", "/d"}, {"free", "3000000000"}, {"total", "50000000000"}},
     Urgency::soon,
     {},
     "2.8 GB of 46.6 GB"},
    {"disk",
     kFarDisks,
     {{"place", "wal"}, {"free", "1"}, {"total", "50000000000"}, {"look", "df -h"}},
     Urgency::now,
     {},
     "disk of b (wal)"},
    {"damage",
     nullptr,
     {{"checksum_failures", "3"}, {"datname", "app"}, {"replica", "t"}},
     Urgency::now,
     {},
     "cluster reinit b"},
    {"damage",
     nullptr,
     {{"checksum_failures", "3"}, {"datname", "app"}, {"replica", "f"}},
     Urgency::now,
     {},
     "cluster switchover"},
    {"damage",
     nullptr,
     {{"checksum_failures", "3"}, {"datname", "app"}, {"replica", "f"}, {"standbys", "0"}},
     Urgency::now,
     {},
     "restore a backup"},
    {"collation",
     kCollations,
     {{"database", "d"}, {"changes", "c"}, {"remedy", "reindex"}},
     Urgency::now,
     {},
     "reindex"},
    {"collation", kCollations, {{"database", "d"}, {"changes", "c"}}, Urgency::now, {}, "same libc and ICU"},
    {"library",
     kLibraries,
     {{"place", "b"}, {"name", "n"}, {"scope", "role r"}, {"error", "e"}, {"remedy", "reset"}},
     Urgency::now,
     {},
     "n for role r"},
    {"library",
     kLibraries,
     {{"place", "b"}, {"name", "n"}, {"origin", "on b"}, {"error", "e"}, {"reset", "reset"}},
     Urgency::now,
     {},
     "n, which is set on b"},
    {"archive",
     nullptr,
     {{"last_failed_wal", "000000010000000000000007"}, {"waiting", "4"}},
     Urgency::now,
     {},
     "4 WAL files are queued"},
    {"slot",
     nullptr,
     {{"slot_name", "old"}, {"active", "f"}, {"wal_status", "extended"}, {"held", "2000000000"}, {"drop", "drop old"}},
     Urgency::soon,
     {{"slot_name", "old"}, {"active", "f"}, {"wal_status", "reserved"}},
     "no longer needed\ndrop old"},
    {"slot",
     nullptr,
     {{"slot_name", "c"}, {"reader", "c"}, {"active", "f"}, {"wal_status", "extended"}, {"held", "2000000000"}},
     Urgency::soon,
     {},
     "for c, which is not connected"},
    {"slot",
     nullptr,
     {{"slot_name", "cdc"}, {"active", "t"}, {"wal_status", "extended"}, {"held", "20000000000"}},
     Urgency::soon,
     {},
     "consumer of replication slot cdc is lagging"},
    {"slot",
     nullptr,
     {{"slot_name", "db_3"}, {"reader", "db-3"}, {"active", "t"}, {"held", "20000000000"}},
     Urgency::soon,
     {},
     "db-3 is lagging: b retains"},
    {"slot",
     nullptr,
     {{"slot_name", "cdc"}, {"active", "f"}, {"wal_status", "lost"}},
     Urgency::soon,
     {},
     "must be reinitialized"},
    {"checksums",
     nullptr,
     {{"data_checksums", "off"}, {"as_owner", ""}, {"bin_dir", "/bin"}},
     Urgency::advice,
     {{"data_checksums", "on"}},
     "pg_checksums --enable"},
    {"ids",
     nullptr,
     {{"datname", "it's"}, {"ids", "1700000000"}},
     Urgency::now,
     {{"datname", "a"}, {"ids", "210000000"}},
     "-d 'it'\\''s' -c vacuum"},
    {"ids", nullptr, {{"datname", "a"}, {"ids", "900000000"}}, Urgency::soon, {}, "900000000 of 2147483648"},
    {"connections",
     nullptr,
     {{"used", "98"}, {"most", "100"}, {"percent", "98"}},
     Urgency::now,
     {{"percent", "50"}},
     "98 of 100"},
    {"transaction",
     nullptr,
     {{"pid", "77"}, {"usename", "u"}, {"datname", "d"}, {"state", "idle in transaction"}, {"age", "7300"}},
     Urgency::soon,
     {{"age", "20"}},
     "pg_terminate_backend(77)"},
    {"prepared",
     nullptr,
     {{"database", "d"}, {"owner", "o"}, {"age", "90000"}, {"statement", "rollback prepared 'x'"}},
     Urgency::now,
     {{"age", "5"}},
     "'rollback prepared '\\''x'\\'''"},
    {"clock", kClocks, {{"ahead", "-90"}}, Urgency::now, {{"ahead", "0.1"}}, "differs by 90 s"},
    {"certificate",
     kCertificates,
     {{"whose", "server"}, {"days", "20"}},
     Urgency::soon,
     {{"whose", "server"}, {"days", "200"}},
     "for the reason\npgdba logs b"},
    {"certificate",
     kCertificates,
     {{"whose", "authority"}, {"days", "100"}},
     Urgency::soon,
     {{"whose", "authority"}, {"days", "200"}},
     "authority"},
    {"memory",
     nullptr,
     {{"shared_buffers", "6GB"}, {"buffers", "6442450944"}, {"memory", "8589934592"}, {"neighbours", "1"}},
     Urgency::soon,
     {{"buffers", "2147483648"}, {"memory", "8589934592"}},
     "shared_buffers = 6GB"},
    {"memory",
     nullptr,
     {{"work_mem", "64MB"},
      {"work", "67108864"},
      {"max_connections", "500"},
      {"buffers", "1"},
      {"memory", "8589934592"}},
     Urgency::advice,
     {},
     "500 connections"},
    // With 100 connections, the advice was max_connections=100.
    {"memory",
     nullptr,
     {{"work_mem", "64MB"}, {"work", "67108864"}, {"max_connections", "100"}, {"memory", "3221225472"}},
     Urgency::advice,
     {{"work", "4194304"}, {"max_connections", "100"}, {"memory", "2147483648"}, {"neighbours", "3"}},
     "work_mem=VALUE"},
    {"memory",
     nullptr,
     {{"shared_buffers", "128MB"}, {"from_initdb", "t"}, {"memory", "8589934592"}},
     Urgency::advice,
     {{"shared_buffers", "128MB"}, {"from_initdb", "f"}, {"memory", "8589934592"}},
     "config tune"},
    {"locks",
     nullptr,
     {{"kind", "client backend"},
      {"pid", "7"},
      {"usename", "u"},
      {"datname", "d"},
      {"state", "active"},
      {"sessions", "3 sessions"},
      {"age", "40"}},
     Urgency::soon,
     {{"kind", "client backend"}, {"age", "20"}, {"waiting", "50"}},
     "pg_terminate_backend(7)"},
    {"locks",
     nullptr,
     {{"kind", "prepared transaction"}, {"sessions", "1 session"}, {"age", "400"}},
     Urgency::now,
     {},
     "pgdba top"},
    {"dead rows",
     kDeadRows,
     {{"table", "t"},
      {"database", "d"},
      {"dead", "99900"},
      {"percent", "99.9"},
      {"autovacuum", "on"},
      {"statement", "vacuum t"}},
     Urgency::soon,
     {{"dead", "999"}, {"percent", "99.9"}},
     "-d d -c 'vacuum t'"},
    {"processors",
     nullptr,
     {{"max_connections", "2000"}, {"processors", "4"}},
     Urgency::advice,
     {{"max_connections", "300"}, {"processors", "1"}},
     "4 processors"},
    {"etcd", kEtcd, {{"code", "etcd_full"}, {"text", "etcd is full (alarm NOSPACE)"}}, Urgency::now, {}, "full"},
    {"etcd",
     kEtcd,
     {{"code", "etcd_outdated"}, {"text", "etcd 3.4.23 (etcd1) can end leases"}},
     Urgency::advice,
     {},
     "docs/etcd.md"},
    {"etcd", kEtcdAccess, {{"text", "etcd is open"}, {"remedy", "pgdba up"}}, Urgency::advice, {}, "pgdba up"},
    {"version", kCluster, {{"programs", "a 1.0, b 1.1"}}, Urgency::advice, {{"programs", ""}}, "b 1.1"},
    {"version", kCluster, {{"servers", "a 15.1, b 15.9"}}, Urgency::advice, {{"servers", ""}}, "b 15.9"},
    {"version", nullptr, {{"major", "13"}, {"ends", "2025-11-13"}}, Urgency::advice, {}, "PostgreSQL 13"},
    {"version", nullptr, {{"major", "99"}, {"supported", "13 to 19"}}, Urgency::soon, {}, "PostgreSQL 99 is newer"},
};

Fact fact_of(const Values& values) {
  Fact out("b");
  out.set("flag", " --name x").set("start", "pgdba start b").set("logs", "pgdba logs b").set("psql", "pgdba psql --");
  for (const char* hint : {"find_newer_etcd", "update_postgres", "list_postgres_versions"}) out.set(hint, "a command");
  for (const auto& [name, value] : values) out.set(name, std::string(value));
  return out;
}

// Every table that a check of this name asks.
Facts facts_of(const Example& example, const Values& values) {
  Facts out;
  for (const Check& check : all_checks()) {
    if (check.name == example.check && (check.from == From::known) == (example.table != nullptr))
      out[std::string(check.asks)] = {};
  }
  if (example.table) out = {{example.table, {}}};
  // A query's columns belong to one check: the others of that name get nothing from them.
  for (auto& [table, rows] : out) rows.push_back(fact_of(values));
  return out;
}

TEST(Checks, FireOnTheirExampleAndOnlyThere) {
  for (const Example& example : kExamples) {
    const auto found = judge(facts_of(example, example.ill));
    const auto hit = std::ranges::find(found, example.check, &Finding::check);
    ASSERT_NE(hit, found.end()) << example.check << " " << example.part;
    EXPECT_EQ(hit->urgency, example.urgency) << hit->text;
    EXPECT_EQ(hit->member, "b");
    const std::string told = hit->text + "\n" + hit->command;
    EXPECT_NE(told.find(example.part), std::string::npos) << told;
    if (example.well.empty()) continue;
    for (const Finding& finding : judge(facts_of(example, example.well)))
      EXPECT_NE(finding.check, example.check) << finding.text;
  }
}

// A name that is misspelled in a sentence would leave a hole in it.
TEST(Checks, HaveAnExampleThatFillsEverySentence) {
  for (const Check& check : all_checks()) {
    bool filled = false;
    for (const Example& example : kExamples) {
      const Fact fact = fact_of(example.ill);
      if (example.check != check.name || (example.table && check.asks != example.table) || !check.urgent(fact))
        continue;
      bool whole = true;
      for (std::string_view text : {check.says, check.fix}) {
        for (size_t open = text.find('{'); open != std::string_view::npos; open = text.find('{', open + 1)) {
          whole = whole && fact.find(text.substr(open + 1, text.find_first_of(":}", open) - open - 1));
        }
      }
      filled = filled || whole;
    }
    EXPECT_TRUE(filled) << check.name << ": " << check.says;
  }
}

TEST(Judge, TellsTheMostUrgentFirstAndNothingTwice) {
  Facts facts;
  facts[kCluster] = {
      fact_of({{"members", "3"}, {"in_sync", "2"}, {"mode", "on"}, {"paused", "t"}, {"programs", "a 1, b 2"}})};
  facts[kWarnings] = {fact_of({{"subject", "old"}, {"text", "replication slot old is inactive and retains 2.0 GB"}}),
                      fact_of({{"text", "another thing"}})};
  facts[kDisks] = {fact_of({{"place", "/d"}, {"free", "1"}, {"total", "100000000000"}})};
  for (const Check& check : all_checks()) {
    if (check.name == "slot")
      facts[std::string(check.asks)] = {
          fact_of({{"slot_name", "old"}, {"active", "f"}, {"wal_status", "extended"}, {"held", "2000000000"}})};
  }
  std::vector<std::string> names;
  const auto found = judge(facts);
  for (const Finding& finding : found) names.push_back(finding.check);
  EXPECT_EQ(names, (std::vector<std::string>{"disk", "pause", "warning", "slot", "version"}));
  EXPECT_EQ(found[2].text, "another thing");
  EXPECT_TRUE(something_is_wrong(found));
  EXPECT_FALSE(something_is_wrong({found.back()}));
  EXPECT_TRUE(judge({}).empty());
}

TEST(Status, ShowsTheFindingsThatItDoesNotContainAlready) {
  Facts facts;
  facts[kCluster] = {
      fact_of({{"members", "3"}, {"in_sync", "0"}, {"mode", "on"}, {"paused", "t"}, {"programs", "a 1, b 2"}})};
  facts[kProblems] = {fact_of({{"text", "b is stopped"}, {"state", "stopped"}})};
  facts[kFlow] = {fact_of({{"text", "b is stalled"}, {"code", "replica_stalled"}})};
  facts[kWarnings] = {fact_of({{"text", "something"}})};
  facts[kMembers] = {fact_of({{"waits_for", "port"}})};
  facts[kBackups] = {fact_of({{"completed", "f"}, {"drilled", "f"}})};
  facts[kDisks] = {fact_of({{"place", "/d"}, {"free", "3000000000"}, {"total", "50000000000"}})};
  facts[kFarDisks] = {fact_of({{"place", "data"}, {"free", "0"}, {"total", "50000000000"}})};
  std::vector<std::string> codes;
  for (const model::Condition& found : conditions_from(facts)) codes.push_back(found.code);
  EXPECT_EQ(codes, (std::vector<std::string>{"no_sync_standby_listed", "paused", "disk_low", "disk_almost_full",
                                             "first_backup_missing"}));
}

TEST(Judge, LetsNoNameSteerATerminal) {
  EXPECT_EQ(fill("in {datname}", fact_of({{"datname", "a\x1b[2Jb\nc"}})), "in a [2Jb c");
  EXPECT_EQ(fill("{datname:shell}", fact_of({{"datname", "a'; rm -r ~"}})), "'a'\\''; rm -r ~'");
}

}  // namespace
}  // namespace pgdba::doctor
