// What clients and pools keep for reads on replicas (docs/design/replica-reads.md).
#pragma once

#include <array>
#include <atomic>
#include <map>
#include <memory>
#include <string>
#include <unordered_map>
#include <vector>

#include "base/lsn.h"
#include "pool/catalog/harmless_reads.h"
#include "pool/connection/backend.h"

namespace pgdba::pool {

struct Pool;

// The transactions that all workers have outstanding on one member.
struct alignas(64) MemberLoad {
  struct Release {
    void operator()(MemberLoad* load) const { load->transactions.fetch_sub(1, std::memory_order_relaxed); }
  };
  using Share = std::unique_ptr<MemberLoad, Release>;

  Share take() {
    transactions.fetch_add(1, std::memory_order_relaxed);
    return Share(this);
  }

  std::atomic<int> transactions{0};
};
inline constexpr size_t kMostRoutedMembers = 16;  // including the primary

// Of a client's next or running transaction.
struct ClientRead {
  bool bounded = false;  // it may run only on a server that has `position`
  Micros staleness{};
  TimePoint since = 0;       // of its arrival
  uint64_t next_sample = 0;  // the number of the first sample that was requested afterwards
  uint64_t sample = 0;       // of the one that `position` is from; 0: there is none yet
  uint64_t term = 0;         // of that sample
  Lsn position;
  TimePoint behind_since = 0;  // its member was first found to lack the position
  std::string candidate;       // the member that it waits for
  size_t uncovered = 0;        // the bytes at the end of the client's input to which all this does not apply
  bool warned = false;         // of reading without a primary

  // Of a client of the primary whose reads are routed.
  bool routed = false;
  bool avoids_replicas = false;                             // for one attempt
  size_t slot = 0;                                          // of `candidate`, in Ledger::member_loads
  Pool* home = nullptr;                                     // while the client is in the pool of a replica
  std::array<uint64_t, kMostRoutedMembers> last_servers{};  // by slot; Client::last_server has that of the current one
  MemberLoad::Share load;
};

struct ReadCounters {
  std::map<std::string, uint64_t, std::less<>> by_member;
  uint64_t waits = 0, wait_us = 0;
  std::array<uint64_t, kNotRoutedNames.size()> not_routed{};
};

struct PoolReads {
  ReadDefaults defaults;
  std::string fingerprint;  // of the role and database settings behind `defaults`
  bool outdated = false;    // these have changed since
  bool utf8 = false;        // the encoding of the database
  HarmlessReads statements;
  ReadCounters counters;
};

}  // namespace pgdba::pool
