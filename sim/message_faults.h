// Injects faults between two protocol messages of a server connection, which faults at random times rarely hit.
#pragma once

#include <compare>
#include <cstdint>
#include <set>

#include "events.h"

namespace pgdba::sim {

class World;

struct Boundary {
  enum class Before : uint8_t { request, response, replication };  // the last follows a commit record
  Before before = Before::request;
  char type = 0;
  auto operator<=>(const Boundary&) const = default;
};

enum class MessageFault : uint8_t {
  none,
  crash,
  lost_backend,
  lingering_backend,  // the connection breaks, but the backend executes what it has received
};

class MessageFaults {
 public:
  explicit MessageFaults(World& world) : world_(world) {}

  // Schedules the fault of the server, if any. The caller applies the result to its session.
  MessageFault at(int member, Boundary boundary);
  [[nodiscard]] const std::set<Boundary>& crashed_at() const { return crashed_at_; }

 private:
  void crash(int member);
  void delay_standbys(int primary);

  World& world_;
  Time next_ = 3s;
  std::set<Boundary> crashed_at_;
};

}  // namespace pgdba::sim
