// Clients that repeat one query through the poolers, and judge its result.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "stream.h"
#include "wal.h"

namespace pgdba::sim {

class World;

// The simulated server returns the ID of its last write.
inline constexpr std::string_view kReadChanges = "SELECT pg_logical_slot_peek_changes()";
// Followed by the ID of a write. The server returns its own name if it does not show that write.
inline constexpr std::string_view kFindWrite = "SELECT find ";

class PollingClient {
 public:
  PollingClient(World& world, std::string database) : world_(world), database_(std::move(database)) {}
  virtual ~PollingClient() = default;
  void connect();

 protected:
  virtual std::string query() = 0;
  virtual void receive(std::string_view value) = 0;

  World& world_;

 private:
  void input(const std::string& bytes);
  void reconnect();

  std::string database_;
  std::shared_ptr<Stream> stream_;
  std::string input_;
  int connections_ = 0;
};

// What it has received cannot be taken back, so it must survive like an acknowledged commit (A, B).
class LogicalConsumer : public PollingClient {
 public:
  explicit LogicalConsumer(World& world) : PollingClient(world, "rw") {}

 private:
  std::string query() override { return std::string(kReadChanges); }
  void receive(std::string_view value) override;
};

// With max_staleness = 0, it must see the last write that any client had acknowledged when it began.
class CurrentReader : public PollingClient {
 public:
  explicit CurrentReader(World& world) : PollingClient(world, "ro") {}

 private:
  std::string query() override;
  void receive(std::string_view value) override;

  RecordId expected_ = 0;
};

}  // namespace pgdba::sim
