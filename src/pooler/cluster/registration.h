// Maintains this pooler's key in the cluster: its clients, its settings, and its progress in a drain.
//
// Runs on the thread of LeaderWatch. Invariants:
//   - "drained" is written only after every worker has been told to hold, and has reported no open transaction;
//   - a client is disconnected for a switchover only if the operator's request says so, and only near the end of the
//     drain timeout.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <string>

#include "model/cluster.h"
#include "net/loop.h"
#include "pooler/cluster/cluster_source.h"
#include "pooler/cluster/leader_watch.h"
#include "wire/json_value.h"

namespace pgdba::pooler {

class PoolerRegistration {
 public:
  // What the workers have been told.
  struct Situation {
    bool known = false;  // etcd has been read
    Duration ttl{};
    model::Term term = 0;
    model::Revision drain_revision = 0;  // of the switchover or upgrade for which clients are held; 0: none
    bool switchover = false;
    bool checks_lease = false;
  };

  // `source` and `options` must outlive it.
  PoolerRegistration(net::Loop& loop, ClusterSource& source, const LeaderWatch::Options& options,
                     LeaderWatch::AskLoad ask_load, std::function<Situation()> situation);

  Task<void> register_and_drain();
  Task<void> count_clients();
  Task<void> leave();  // removes the key, so that no switchover waits for it

  void wake() { news_.notify(); }  // the situation or the published settings have changed
  void restart_drain_clock();
  void config_applied(model::Revision revision);
  [[nodiscard]] int clients() const { return counted_->clients; }

 private:
  struct Counted {
    std::atomic<int> clients{0}, waiting{0};
  };
  struct Blockers {
    BootTime holding_since{};
    BootTime next_look{};
    std::string names;
  };

  Task<bool> hold_lease(Duration ttl);
  [[nodiscard]] BootTime terminate_at() const;
  Task<void> look_at_blockers();
  Task<bool> write(model::PoolerRecord wanted);

  net::Loop& loop_;
  ClusterSource& source_;
  const LeaderWatch::Options& options_;
  LeaderWatch::AskLoad ask_load_;
  std::function<Situation()> situation_;
  net::Event news_{loop_};

  bool registered_ = false;
  Duration granted_ttl_{};
  BootTime renewed_{};
  model::PoolerRecord record_;
  model::Revision record_revision_ = 0;
  std::shared_ptr<Counted> counted_ = std::make_shared<Counted>();  // a worker may answer after the watch has ended
  Blockers blockers_;

  // `config set` waits for the reported revision.
  model::Revision applied_revision_ = 0, reported_revision_ = 0;
  wire::JsonValue reported_settings_;
};

}  // namespace pgdba::pooler
