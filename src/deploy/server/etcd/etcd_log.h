// The committed Raft entries in an etcd member's newest WAL file. No API of etcd shows them, and a member that cannot
// follow its cluster does not serve clients.
#pragma once

#include <cstdint>
#include <istream>
#include <string>
#include <vector>

#include "wire/json_value.h"

namespace pgdba::deploy {

struct EtcdLog {
  uint64_t commit = 0;           // the last index that is known to be committed
  uint64_t first = 0;            // the index of hashes[0]
  std::vector<uint64_t> hashes;  // of consecutive committed entries

  // {"first", "last", "digest"} of the entries that this log has in the given range; {} if it has none.
  [[nodiscard]] wire::JsonValue summary(uint64_t from, uint64_t to) const;
  // Whether another member's summary proves that it has committed different entries.
  [[nodiscard]] bool conflicts_with(const wire::JsonValue& other) const;
};

// Reads up to the first incomplete record, because etcd may be writing.
EtcdLog parse_etcd_log(std::istream& wal);
EtcdLog read_etcd_log(const std::string& wal_directory);  // empty if there is no readable file

}  // namespace pgdba::deploy
