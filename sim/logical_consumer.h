// A client that reads logical changes through the poolers. What it has received cannot be taken back, so it must
// survive like an acknowledged commit (A, B).
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "stream.h"

namespace pgdba::sim {

class World;

// The simulated server returns the ID of its last write.
inline constexpr std::string_view kReadChanges = "SELECT pg_logical_slot_peek_changes()";

class LogicalConsumer {
 public:
  explicit LogicalConsumer(World& world) : world_(world) {}
  void connect();

 private:
  void input(const std::string& bytes);
  void receive(std::string_view row);
  void reconnect();

  World& world_;
  std::shared_ptr<Stream> stream_;
  std::string input_;
  int connections_ = 0;
};

}  // namespace pgdba::sim
