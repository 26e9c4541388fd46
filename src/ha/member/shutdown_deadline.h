// The time limits of an agent's shutdown. Every orderly step depends on the disk or on etcd, and can fail indefinitely.
//
// Invariant: next_step() returns `exit` within a fixed time of the request.
// Invariant (G1): it returns `release_lock` only after every PostgreSQL process has exited. Without that proof the lock
// is left to expire, as if the agent had been killed.
#pragma once

#include <cstdint>
#include <optional>

#include "base/time.h"
#include "ha/view.h"

namespace pgdba::ha {

class ShutdownDeadline {
 public:
  enum class Step : uint8_t { stop_server, release_lock, exit };

  // Called in every step, because a step that is fenced does not read the requests.
  void update(const View& view, bool server_exited);
  [[nodiscard]] bool overdue(BootTime now) const { return overdue_at_ && now >= *overdue_at_; }
  [[nodiscard]] bool server_exited() const { return server_exited_; }
  // Replaces the orderly steps once the shutdown is overdue.
  [[nodiscard]] Step next_step(BootTime now, bool holds_lock) const;

 private:
  std::optional<BootTime> overdue_at_;
  bool server_exited_ = false;
};

}  // namespace pgdba::ha
