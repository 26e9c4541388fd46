// The pause between two status polls of a command that waits for services to start.
#pragma once

#include <algorithm>

#include "base/time.h"

namespace pgdba::deploy {

// Each poll queries every agent and etcd member, which takes processor time from the services on a small machine.
// The pause therefore grows with the time already waited, and delays the result by at most a sixth of that time.
constexpr Duration poll_interval(Duration waited) {
  return std::clamp<Duration>(waited / 6, 20ms, 250ms);
}

}  // namespace pgdba::deploy
