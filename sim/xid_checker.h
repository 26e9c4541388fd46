// Checks guarantee T: if pgdba.starts and a transaction's status determine its outcome, that outcome is true.
//
// It applies the pooler's rule (docs/design/transaction-recovery.md) to the last IDs assigned under each start.
#pragma once

#include <deque>
#include <map>
#include <optional>
#include <string>

#include "wal.h"

namespace pgdba::sim {

class World;

class XidChecker {
 public:
  explicit XidChecker(World& world) : world_(world) {}
  void on_assigned(int member, Xid xid);
  void on_committed(int member, RecordId record);
  void check(int member);  // does nothing unless it is a primary that accepts clients

 private:
  struct Transaction {
    Xid xid = 0;
    int member = 0;
    uint64_t server_life = 0;
    std::optional<RecordId> commit;
  };
  void check_start(int member, const std::string& token, Xid boundary);

  World& world_;
  std::map<std::string, std::deque<Transaction>> by_start_;
};

}  // namespace pgdba::sim
