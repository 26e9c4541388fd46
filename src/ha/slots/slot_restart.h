// When a standby of a cluster that pgdba created may restart to copy logical slots. Any consumer can cause that
// restart, so it must not interrupt commits.
//
// Invariant: one standby restarts at a time. It first announces the restart in its member key, and proceeds only when
// one reading of etcd shows its own announcement and no other. Of two that announce it, the later name withdraws.
//
// Invariant: it does not restart while commits depend on it. If another standby can replace it, it first leaves the
// sync set.
#pragma once

#include "base/time.h"
#include "ha/slots/slots.h"

namespace pgdba::ha {

class SlotRestart {
 public:
  enum class Verdict { proceed, wait, needed_for_commits };

  // Call while a copy is due, with keys that include this member's own writes.
  Verdict request(const SlotsInput& in, BootTime now);
  // Call when the standby streams and no copy is due.
  void withdraw() { *this = {}; }

  // For the member key.
  [[nodiscard]] bool announced(BootTime now) const { return now < announced_until_; }
  [[nodiscard]] bool leaves_sync_set(BootTime now) const { return leaves_ && announced(now); }

 private:
  BootTime announced_until_{};
  bool leaves_ = false;
};

}  // namespace pgdba::ha
