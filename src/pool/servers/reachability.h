// Decides whether this pooler is cut off from the primary, so that its clients should use another pooler. There is one
// decision for all workers; primary_refusal.h carries it out.
//
// Invariants: the primary is unreachable only after kUnreachableAfter without any sign of a working connection, and
// never while waiting is as good as another pooler. A leader that may have died is given the time to lose its lock,
// because clients survive a failover by waiting. One successful probe ends the state.
#pragma once

#include <cstdint>
#include <span>
#include <string_view>

#include "pool/connection/settings.h"
#include "pool/pools/connections.h"

namespace pgdba::pool {

inline constexpr Micros kUnreachableAfter = std::chrono::seconds(10);

enum class LeaderStatus : uint8_t {
  none,     // according to etcd or the agents, there is no running primary
  known,    // etcd names it, or its agent confirms it
  unknown,  // there may be one, but this pooler cannot find out
};

// What one member's agent has said while etcd did not respond.
struct AgentReply {
  bool last_leader = false;  // in the last view of etcd
  bool responded = false;
  bool leads = false;
};
// A former leader that is cut off together with this pooler does not know of its successor, so its reply alone does
// not count.
LeaderStatus leader_status_from(std::span<const AgentReply> replies);

// Whether two keys below pgdba/pooler/ belong to one host, as during an online restart.
bool on_same_host(std::string_view pooler, std::string_view other);

class Reachability {
 public:
  // The result of one round of probes.
  struct Observation {
    TimePoint began = 0, ended = 0;
    bool exempt = false;  // a switchover, an upgrade, PAUSE, or no pooler on another host
    LeaderStatus leader = LeaderStatus::none;
    uint64_t leadership = 0;         // its number (cluster_state.h)
    bool port_open = false;          // the leader's PostgreSQL accepts TCP connections
    TimePoint acknowledged_at = 0;   // the last packet on any server connection to it
    TimePoint leader_active_at = 0;  // its agent's last write to etcd or confirmation
    Micros ttl{0};
  };

  void observe(const Observation& round);
  [[nodiscard]] bool unreachable() const { return unreachable_; }

 private:
  TimePoint failing_since_ = 0;  // 0: the last round succeeded
  TimePoint observed_at_ = 0;
  uint64_t leadership_ = 0;
  bool unreachable_ = false;
};

}  // namespace pgdba::pool
