// Tracks the leader through a ClusterSource, tells the workers which server they may use, and reports drains (registration.h).
//
// Runs on a thread of its own (net::Loop) and gives each change to `news`, which is called there. Invariants:
//   - `primary` is only what the key `leader` and the newest term say; without them the workers hold ("last known" counts
//     for nothing);
//   - a reading serves for ttl/2 from the moment at which it was proved current (docs/design/failover.md, section 3); while etcd
//     is away, as long as the leader's own agent has proved the lock, which it tells over REST, or a moment from Patroni's
//     word that it leads (failsafe mode);
//   - under the replica lease, only the agent's confirmation counts, and it also replaces an expired key (pool/servers/leader_confirmation.h);
//   - in a switchover, lending starts again only when it was aborted, has given another leader, or the time to hold is over.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "base/error.h"
#include "base/secret.h"
#include "base/time.h"
#include "conf/pooler_settings.h"
#include "pool/pools/server_limit.h"
#include "pooler/cluster/server_contact.h"
#include "wire/json_value.h"

namespace pgdba::pooler {

struct AccessPolicy;

struct ClusterMember {
  std::string name;
  std::string host;
  int port = 5432;
  bool leader = false;
  bool running = false;
  std::string role;          // as Patroni's key says
  std::string state;
  uint32_t timeline = 0;
  int64_t lag_bytes = -1;    // behind the primary's last known position; -1: not known
  std::optional<int> crashed_pid{};  // as in the member key
  std::optional<bool> admits_clients{};  // of the leader; nothing: not known
  bool synchronous = false;              // it is in the sync set
};

struct ClusterNews {
  bool known = false;        // etcd has been read
  uint64_t term = 0;         // ours, or under a Patroni leader the create revision of its key
  bool own_term = false;     // `term` is the setting pgdba.term of the leader's server
  uint64_t number = 0;       // of this leadership (pool/servers/cluster_state.h); 0: `term` by itself rises with each
  uint64_t system_identifier = 0;
  std::string leader;        // empty: nobody
  std::string leader_url;    // of its REST API, where that is what was asked
  bool switching = false;    // a planned switchover drains
  std::string candidate;     // of one that is announced or drains
  int64_t as_of_us = 0;        // when this was proved current, on CLOCK_BOOTTIME
  int64_t fresh_until_us = 0;  // on CLOCK_BOOTTIME
  std::vector<ClusterMember> members;
  std::string trouble;       // why etcd is not heard
  std::shared_ptr<const AccessPolicy> access{};  // null until the dynamic configuration has been read
  int64_t upgrade_until_us = 0;                  // see pool::UpgradeHold
  bool standby = false;                          // the leader is a standby leader
  bool superseded = false;                       // the other site was promoted
  bool unreachable = false;                      // this pooler is cut off from the primary (primary_probe.h)
  pool::PoolerDemand demand{};

  // What servers are lent under: whoever was lent under less belongs to the past.
  [[nodiscard]] uint64_t leadership() const { return number != 0 ? number : term; }
};

class LeaderWatch {
 public:
  // What this pooler's key says about its settings.
  struct Published {
    std::optional<Duration> drain;  // switchover_drain_timeout where somebody has set it; else the agents decide
    wire::JsonValue report;         // a wire::PoolerSettingsReport
  };
  struct Options {
    std::vector<std::string> endpoints;
    std::string user;
    Secret password;
    std::string ca_file, cert_file, key_file;
    std::string scope;
    std::string name_space;
    int port = 0;            // that this process alone listens on; 0: others do, too
    Published published;
    // etcd's keys are of a format that we do not know, and nothing was done with them. Called on the watch's thread.
    std::function<void(const std::string& why)> refuse = [](const std::string&) {};
    // Describes the clients with a transaction in flight, and disconnects them if `terminate` is set. `answer` may be
    // called on any thread.
    std::function<void(bool terminate, std::function<void(std::string)> answer)> find_blockers = {};
    // Instead of etcd's `endpoints`. The password is that of `user`, and can change with a reload.
    std::vector<std::string> agents = {};
    std::function<Secret()> agent_password = {};
    std::function<void()> registered = [] {};  // called on the watch's thread after each write of this pooler's key
    // Called on the watch's thread with each new dynamic configuration, before `news`.
    std::function<void(const std::string& config_json)> configure = [](const std::string&) {};
    AskContact ask_contact = [](ContactCheck, const std::shared_ptr<ServerContact>&) {};
  };
  struct Load {
    int in_flight = 0;
    int held = 0;
    int clients = 0;
    int waiting = 0;  // for any server, not only the primary's
  };
  // Asks all workers; `answer` may be called on any thread.
  using AskLoad = std::function<void(std::function<void(Load)> answer)>;

  LeaderWatch(Options options, std::function<void(const ClusterNews&)> news, AskLoad ask_load);
  ~LeaderWatch();  // gives up its registration, bounded in time
  LeaderWatch(const LeaderWatch&) = delete;
  LeaderWatch& operator=(const LeaderWatch&) = delete;

  Result<void> start();
  // A worker has seen something odd (a server that went away, one that refuses to write): look at once.
  void look();
  void publish(Published published);  // replaces Options::published

 private:
  struct Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace pgdba::pooler
