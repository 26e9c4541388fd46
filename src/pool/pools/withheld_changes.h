// Which output of a server is safe for a logical consumer (change_gate.h, standby_watch.h). Offsets count the bytes
// that the server has sent.
#pragma once

#include <cstdint>
#include <deque>
#include <string>

#include "base/lsn.h"

namespace pgdba::pool {

struct WithheldChanges {
  // The output before `offset` was decoded from the WAL before `position`.
  struct Mark {
    uint64_t offset = 0;
    Lsn position;
  };

  uint64_t passed = 0;   // the end of the last message that may be relayed
  uint64_t cleared = 0;  // messages that begin before this offset are safe
  bool waiting = false;  // the message at `passed` is not
  bool after_ready = false;
  std::deque<Mark> marks;

  uint64_t observer = 0;    // the ID of the server whose running sample covers this one
  uint64_t sampled = 0;     // the offset up to which it does
  int64_t waits_since = 0;  // without a release
  int64_t known_at = 0;     // the last time in this wait at which the standbys' position was known
  int64_t retry_at = 0;
  int attempts = 0;
  std::string problem;  // of the last attempt

  bool streaming = false;
  Lsn keepalive_position;  // of the last one that was relayed
  int64_t keepalive_at = 0;
};

}  // namespace pgdba::pool
