// The leader's part of the default for synchronous_mode_strict (wire/strict_default.h).
//
// Invariant: members that fail never end strict mode. It ends when a server is removed, when tags leave fewer than two
// possible standbys, in a standby cluster, and by a forced recovery. A restore and a major upgrade end it in their own
// transactions.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "agent/rest/node.h"
#include "agent/server_registry.h"
#include "wire/strict_default.h"

namespace pgdba::agent {

class StrictMode {
 public:
  StrictMode(net::Loop& loop, rest::Node& node, dcs::Store& store) : loop_(loop), node_(node), registry_(loop, store) {}

  Task<void> run();  // until canceled

  void recovery_requested(uint64_t request);
  void answered(const ha::Answer& answer);

 private:
  [[nodiscard]] bool leads() const;
  [[nodiscard]] bool has_two_standbys() const;
  Task<bool> lacks_members();
  // Returns the reason to switch strict mode on or off; empty if it stays as it is.
  Task<std::string> reason_to_change();

  net::Loop& loop_;
  rest::Node& node_;
  ServerRegistry registry_;
  std::string config_;
  wire::StrictDefault state_;  // of config_
  std::optional<uint64_t> recovery_;
  bool recovered_ = false;
  bool polled_ = false;  // this round has read the registry, so the next one waits
};

}  // namespace pgdba::agent
