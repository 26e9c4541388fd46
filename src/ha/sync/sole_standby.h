// Detects that the only other data server is silent, so that the primary need not wait for ttl before it commits alone.
//
// Invariant: the server counts as silent only if, for a whole timeout in which this member was not stalled, neither its
// agent nor its PostgreSQL answered a ping, and it confirmed none of the WAL that it lacked. No safety rule depends on
// this: the comparison of `sync` decides between a primary that continues alone and a standby that takes over (W6).
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>

#include "ha/action.h"
#include "model/cluster.h"

namespace pgdba::ha {

// The only synchronous standby, if `registered` and the cluster's keys name no member but it and `self`.
std::optional<std::string> sole_standby_of(const model::ClusterView& cluster, std::set<std::string> registered,
                                           const std::string& self);

class SoleStandby {
 public:
  // Keeps the members' addresses, because the key of a silent member expires.
  void follow(const model::ClusterView& cluster);
  void responded(const std::string& name, BootTime at);

  struct Input {
    std::string name;
    Duration timeout{};
    std::optional<Lsn> confirmed;  // its flush position, if it has a WAL sender
    Lsn flushed;                   // of the primary
  };
  struct Watch {
    std::optional<PingLeader> ping;
    bool overdue = false;  // the positions should be measured more often
    bool silent = false;
    BootTime next = BootTime::max();  // of the next call
  };
  // Silence is counted only while this is called on time.
  Watch watch(const Input& input, BootTime now);

 private:
  struct Addresses {
    std::string conn_url;
    std::string api_url;
  };

  std::map<std::string, Addresses> addresses_;
  model::Revision revision_ = 0;
  std::string name_;
  std::optional<Lsn> confirmed_;
  BootTime confirmed_at_{};  // when it last confirmed WAL, or lacked none
  BootTime responded_at_{};
  std::optional<BootTime> unanswered_since_;
  BootTime pinged_at_{};
  BootTime watched_at_{};
};

}  // namespace pgdba::ha
