// The connection slots of one PostgreSQL server that this pooler can use, and the pools that wait for one. All workers
// share it.
//
// Invariants: the limit leaves a tenth of max_connections free, beside the connections that others had at the last
// measurement. While another pooler has waiting clients, it is also at most this pooler's share. A free slot goes to
// the waiting pool with the fewest servers, and among equals to the earliest.
#pragma once

#include <array>
#include <atomic>
#include <compare>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "pool/connection/share.h"

namespace pgdba::pool {

struct Pool;
class ServerLimit;

// What a new connection has read.
struct ServerCapacity {
  int slots = 0;     // max_connections without the reserved ones
  int backends = 0;  // including its own
};

// The numbers of clients that the poolers of a cluster have reported.
struct PoolerDemand {
  int own = 0;
  std::vector<int> others;
  bool others_wait = false;
};

// An equal part of `slots`. What a pooler cannot use because it has fewer clients goes to the others.
int share_of(int slots, const PoolerDemand& demand);

// Held by a server from before it connects until it has closed.
struct Slot {
  explicit Slot(std::shared_ptr<ServerLimit> of) : limit(std::move(of)) {}
  Slot(const Slot&) = delete;
  Slot& operator=(const Slot&) = delete;
  ~Slot();

  const std::shared_ptr<ServerLimit> limit;
  bool arriving = true;
  bool measures_only = false;  // taken beyond the limit, to find out whether others have disconnected
};

// Held by a pool while it waits for a slot.
struct SlotRequest {
  struct Place {
    int servers = 0;
    uint64_t number = 0;  // 0: it is not in the queue
    auto operator<=>(const Place&) const = default;
  };
  static constexpr int kUrgent = -1;  // as Place::servers: goes first, and may exceed the limit by one

  SlotRequest(std::shared_ptr<ServerLimit> of, Pool* for_pool, size_t on_worker)
      : limit(std::move(of)), pool(for_pool), worker(on_worker) {}
  SlotRequest(const SlotRequest&) = delete;
  SlotRequest& operator=(const SlotRequest&) = delete;
  ~SlotRequest();

  const std::shared_ptr<ServerLimit> limit;
  Pool* const pool;
  const size_t worker;
  Place place;
  int64_t since = 0;
  // Only for its worker.
  bool current = true;       // false: the pool's address or its number of servers may have changed
  bool stalled = false;      // the pool has assigned no server since the last tick
  uint64_t assignments = 0;  // at that tick
};

class ServerLimit : public std::enable_shared_from_this<ServerLimit> {
 public:
  virtual ~ServerLimit() = default;

  // Null: the request has been queued. `servers`: how many its pool has.
  std::unique_ptr<Slot> take(SlotRequest& request, int servers, int64_t now);
  // Null: none is free, or a pool waits for it.
  std::unique_ptr<Slot> take_spare();
  void arrived(Slot& slot);
  // Nothing: the server does not tell. False: this slot has to be given back.
  bool measured(Slot& slot, std::optional<ServerCapacity> capacity, int64_t now);
  void set_demand(PoolerDemand demand);

  // The pool that can take a slot now, if it belongs to this worker.
  Pool* next_on(size_t worker);
  // The limit, at most once a minute and only while pools wait because of it.
  std::optional<int> report_shortage(int64_t now);

  // These take no lock.
  static constexpr int kNone = 0, kExcess = -1;
  // kExcess: any server has to close. A positive number: a pool that has so many servers has to give one to first().
  [[nodiscard]] int claim() const { return claim_.load(); }
  [[nodiscard]] const Pool* first() const { return first_.load(); }
  [[nodiscard]] bool needs_attention() const { return first() != nullptr || claim() != kNone; }

  std::array<std::atomic<bool>, kMaxWorkers> notified{};  // ConnectionSlots::serve() is about to run there

 private:
  friend struct Slot;
  friend struct SlotRequest;
  class Change;

  virtual void lock() {}
  virtual void unlock() {}
  [[nodiscard]] int headroom() const;
  [[nodiscard]] int room() const;
  [[nodiscard]] int share() const;
  [[nodiscard]] int limit() const;
  [[nodiscard]] bool may_connect() const;
  [[nodiscard]] bool has_slot_for(int servers) const;
  std::unique_ptr<Slot> new_slot();
  void publish();

  bool known_ = false;
  std::optional<int> slots_;  // nothing: no limit is known
  int foreign_ = 0;           // connections of others
  int64_t measured_at_ = 0, reported_at_ = 0;
  PoolerDemand demand_;
  int taken_ = 0, arriving_ = 0;
  uint64_t last_number_ = 0;
  std::map<SlotRequest::Place, SlotRequest*> queue_;
  std::atomic<int> claim_{kNone};
  std::atomic<const Pool*> first_{nullptr};
};

}  // namespace pgdba::pool
