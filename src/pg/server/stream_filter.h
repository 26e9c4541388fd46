// Distinguishes an idle WAL stream from one that the upstream server is about to refuse.
//
// A walreceiver that requests a removed segment looks like a streaming one until the error arrives, and PostgreSQL
// starts another one five times a second. A stream that begins at a segment boundary may also receive nothing at first.
#pragma once

#include <optional>

#include "base/time.h"

namespace pgdba::pg {

class StreamFilter {
 public:
  // Called for each reading of one postmaster. `pid` is the walreceiver that appears to stream, or 0.
  bool is_streaming(int pid, bool has_received, BootTime now) {
    if (pid != pid_) first_seen_ = now;
    pid_ = pid;
    if (!confirmed_at_ || (pid != 0 && (has_received || now >= first_seen_ + kSurvival))) confirmed_at_ = now;
    return pid != 0 && now < *confirmed_at_ + kGrace;
  }

 private:
  static constexpr Duration kSurvival = 500ms;
  static constexpr Duration kGrace = 2s;  // a new standby and a quick reconnection are not delayed

  int pid_ = 0;
  BootTime first_seen_{};
  std::optional<BootTime> confirmed_at_;
};

}  // namespace pgdba::pg
