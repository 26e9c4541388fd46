// Counts the server connections of all workers, so that limits are exact.
#pragma once

#include <atomic>

#include "pool/pools/connections.h"

namespace pgdba::pool {

class Ledger {
 public:
  virtual ~Ledger() = default;
  // Connection IDs are small, because the console shows them.
  uint64_t new_id() { return ++last_id_; }
  // Counts one more server, unless the pool has `limit` servers (0: no limit) or its database or user has too many.
  enum class Verdict : uint8_t { taken, pool_full, others_full };
  virtual Verdict take_server(const Pool& pool, int limit) = 0;
  virtual void give_server(const Pool& pool) = 0;
  // The same for all callers with an address of Directory::next_address().
  virtual std::shared_ptr<ServerLimit> limit_of(const std::string& /*address*/) {
    return std::make_shared<ServerLimit>();
  }
  [[nodiscard]] virtual size_t workers() const { return 1; }
  virtual PoolShare* share(const Pool& pool) = 0;  // null: there is only one worker
  virtual void drop_share(const Pool& /*pool*/) {}
  // Counts one more pinned server, unless its database or user would have no shared one left.
  enum class PinVerdict : uint8_t { taken, last_of_database, last_of_user };
  virtual PinVerdict take_pin(const Pool& /*pool*/) { return PinVerdict::taken; }
  virtual void give_pin(const Pool& /*pool*/) {}
  // The process IDs that clients receive at login. claim_pid() fails for one that is in use.
  virtual bool claim_pid(uint32_t /*pid*/, size_t /*worker*/) { return true; }
  virtual void release_pid(uint32_t /*pid*/) {}
  virtual std::optional<size_t> worker_of(uint32_t /*pid*/) { return std::nullopt; }

  DdlCounters ddl_counters;
  std::array<MemberLoad, kMostRoutedMembers> member_loads;
  std::atomic<int> orphans{0};  // of all workers (orphans.h)

 private:
  std::atomic<uint64_t> last_id_{0};
};

}  // namespace pgdba::pool
