// Counts changes of the primary by cause, and the time without a writable primary, for the metrics. No I/O.
//
// An outage begins when the old primary was last known to be alive, not when its failure was detected. Time as a
// standby cluster is not an outage.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "base/time.h"
#include "model/cluster.h"

namespace pgdba::agent {

class LeaderTally {
 public:
  // `cluster`: nullptr until it has been read. `fresh`: younger than ttl; an older view does not prove that a primary
  // exists.
  void note(const model::ClusterView* cluster, bool fresh, BootTime now);

  [[nodiscard]] bool writable() const { return writable_; }
  [[nodiscard]] Duration unwritable(BootTime now) const { return outage_ ? before_ + (now - since_) : before_; }
  [[nodiscard]] const std::map<std::string, uint64_t>& changes() const { return changes_; }

 private:
  bool begun_ = false;
  bool writable_ = false;
  bool outage_ = false;
  BootTime since_{};     // the start of the outage
  Duration before_{};    // in all, until it was writable last
  BootTime alive_at_{};  // when the leader's last beat came
  int64_t beat_ = 0;
  model::Term term_ = 0;
  // Every cause starts at 0, because a counter's first increase is visible only if its initial value was scraped.
  std::map<std::string, uint64_t> changes_ = {{"failover", 0}, {"switchover", 0}, {"handover", 0}, {"return", 0},
                                              {"recovery", 0}, {"standby", 0},    {"promotion", 0}};
};

// A member leads, its PostgreSQL lets clients in, and no switchover holds them.
bool takes_writes(const model::ClusterView& cluster);

}  // namespace pgdba::agent
