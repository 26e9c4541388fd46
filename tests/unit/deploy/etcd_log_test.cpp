#include "deploy/server/etcd/etcd_log.h"

#include <gtest/gtest.h>

#include <sstream>

namespace pgdba::deploy {
namespace {

// All values are below 128, so that each is one byte.
std::string wal_record(char type, const std::string& message) {
  const std::string body = std::string{8, type, 16, 1, 26, static_cast<char>(message.size())} + message;
  const size_t padding = (8 - body.size() % 8) % 8;
  const char last = static_cast<char>(padding == 0 ? 0 : 0x80 + padding);
  return std::string{static_cast<char>(body.size()), 0, 0, 0, 0, 0, 0, last} + body + std::string(padding, '\0');
}

std::string wal_entry(char term, char index, char data) {
  return wal_record(2, {8, 0, 16, term, 24, index, 34, 1, data});
}

std::string wal_commit(char index) {
  return wal_record(3, {8, 1, 16, 1, 24, index});
}

EtcdLog log_of(const std::string& bytes) {
  std::istringstream wal(bytes);
  return parse_etcd_log(wal);
}

bool logs_conflict(const std::string& first, const std::string& second) {
  const EtcdLog own = log_of(first);
  return own.conflicts_with(log_of(second).summary(own.first, own.commit));
}

TEST(EtcdLog, DifferentCommittedEntriesConflictEvenIfLaterOnesMatch) {
  const std::string rest = wal_entry(2, 6, 'c') + wal_commit(6);
  EXPECT_TRUE(logs_conflict(wal_entry(2, 5, 'a') + rest, wal_entry(2, 5, 'b') + rest));
  EXPECT_TRUE(logs_conflict(wal_entry(1, 5, 'a') + rest, wal_entry(2, 5, 'a') + rest));
}

TEST(EtcdLog, OnlyTheCommonRangeIsCompared) {
  const std::string older = wal_entry(1, 4, 'a') + wal_entry(1, 5, 'b') + wal_commit(5);
  const std::string newer = wal_entry(1, 5, 'b') + wal_entry(1, 6, 'c') + wal_commit(6);
  EXPECT_FALSE(logs_conflict(older, newer));
  EXPECT_FALSE(logs_conflict(newer, older));
  EXPECT_FALSE(logs_conflict(older, wal_entry(1, 9, 'x') + wal_commit(9)));
  EXPECT_FALSE(logs_conflict(older, ""));
}

TEST(EtcdLog, UncommittedEntriesNeverConflict) {
  const std::string stale = wal_entry(1, 4, 'a') + wal_commit(4) + wal_entry(1, 5, 'x') + wal_entry(1, 6, 'y');
  const std::string current = wal_entry(2, 5, 'b') + wal_entry(2, 6, 'c') + wal_commit(6);
  const std::string leader = wal_entry(1, 4, 'a') + current;
  EXPECT_FALSE(logs_conflict(stale, leader));
  EXPECT_EQ(log_of(stale + current).hashes, log_of(leader).hashes);
  EXPECT_FALSE(logs_conflict(stale + wal_record(5, {8, 6, 16, 2}) + wal_commit(6), leader));
}

TEST(EtcdLog, APartlyWrittenRecordIsIgnored) {
  const std::string complete = wal_entry(1, 4, 'a') + wal_commit(4);
  const std::string next = wal_entry(1, 5, 'b');
  for (size_t size = 0; size < next.size(); ++size) {
    const EtcdLog parsed = log_of(complete + next.substr(0, size) + std::string(64, '\0'));
    EXPECT_EQ(parsed.commit, 4U);
    EXPECT_EQ(parsed.hashes, log_of(complete).hashes);
  }
  EXPECT_EQ(log_of("this is damaged\n").commit, 0U);
}

}  // namespace
}  // namespace pgdba::deploy
