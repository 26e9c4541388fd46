// What people have asked of this member and have no answer to yet.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "base/time.h"
#include "ha/shutdown_deadline.h"

namespace pgdba::ha {

struct Orders {
  struct Shutdown {
    bool force = false;
    BootTime since{};
  };
  struct Restart {
    std::optional<uint64_t> request;
    bool stopped = false;              // PostgreSQL was, for it
    std::optional<uint64_t> answered;  // the last one; its answer may not have gone out yet
  };
  struct Recovery {  // to lead with the data that is here (D3)
    std::optional<uint64_t> request;
    BootTime since{};
    std::string state;  // why it is not carried out yet
  };
  std::optional<Shutdown> shutdown;  // of this agent
  ShutdownDeadline shutdown_deadline;
  Restart restart;
  std::optional<uint64_t> reinitialize;
  bool from_leader = false;               // of that request
  bool for_standby_leader = false;        // it was forced on this member while it was the standby leader
  bool canceled_copy = false;             // the clone or rewind in progress is older than that request
  std::optional<uint64_t> reinitialized;  // the view of the step that answers it still shows this request
  Recovery recovery;
  bool under_way = false;  // in pause: this member has a part in a switchover, restart or re-making that is not over
};

}  // namespace pgdba::ha
