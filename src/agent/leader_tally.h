// What the metrics remember of changes of the primary: how many there were, by cause, and how long none took writes.
// Pure.
//
// A time without writes begins with the last sign of life of the primary that went, not with the moment at which that
// was noticed. Time as a standby cluster is not an outage.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "base/time.h"
#include "model/cluster.h"

namespace pgdba::agent {

class LeaderTally {
 public:
  // `cluster`: nullptr until it was read. `fresh`: younger than ttl; what is older proves no primary.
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
  // Each that there can be has a value from the start: who looks at a counter's growth must have seen it at 0.
  std::map<std::string, uint64_t> changes_ = {{"failover", 0}, {"switchover", 0}, {"handover", 0}, {"return", 0},
                                              {"recovery", 0}, {"standby", 0},    {"promotion", 0}};
};

// A member leads, its PostgreSQL lets clients in, and no switchover holds them.
bool takes_writes(const model::ClusterView& cluster);

}  // namespace pgdba::agent
