// Collects the observations from which pool::Reachability decides whether this pooler is cut off from the primary. Runs
// on the thread of LeaderWatch.
//
// Invariant: the probe needs neither a client nor a login, and PostgreSQL does not see it. Workers are involved only
// while it fails.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "model/cluster.h"
#include "net/http_client.h"
#include "net/loop.h"
#include "pool/servers/reachability.h"
#include "pooler/cluster/leader_watch.h"
#include "pooler/cluster/server_contact.h"

namespace pgdba::pooler {

class PrimaryProbe {
 public:
  // `pooler` is the name of this pooler's key. `changed` is called when unreachable() has changed.
  PrimaryProbe(net::Loop& loop, std::shared_ptr<net::TlsContext> tls, std::string pooler, AskContact ask_contact,
               std::function<void()> changed);

  Task<void> run();
  // While etcd does not respond, `view` is the last one that was read.
  void follow(const model::ClusterView& view, const ClusterNews& news, Duration ttl);
  void leader_confirmed();
  [[nodiscard]] bool unreachable() const { return reachability_.unreachable(); }

 private:
  struct Agent {
    std::string url;
    bool last_leader = false;
  };

  [[nodiscard]] bool exempt() const;
  [[nodiscard]] pool::LeaderStatus leader_status() const;
  Task<pool::Reachability::Observation> probe();
  Task<pool::AgentReply> ask(Agent agent);
  void log_change(const pool::Reachability::Observation& round) const;

  net::Loop& loop_;
  net::HttpClient client_;
  std::string pooler_;
  AskContact ask_contact_;
  std::function<void()> changed_;
  std::shared_ptr<ServerContact> contact_ = std::make_shared<ServerContact>();  // a worker may answer late
  bool workers_probe_ = false;
  pool::Reachability reachability_;

  ClusterNews news_;
  ClusterMember leader_;  // without a host if there is none
  std::vector<Agent> agents_;
  Duration ttl_{};
  bool has_alternative_ = false;  // a pooler on another host is registered
  model::Revision leader_revision_ = 0;
  pool::TimePoint leader_active_at_ = 0;
};

}  // namespace pgdba::pooler
