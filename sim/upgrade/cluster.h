// The environment of ha::Upgrader: etcd, data directories, an abstract failover core, a pooler and an operator.
#pragma once

#include <fmt/format.h>

#include <algorithm>
#include <bitset>
#include <memory>

#include "pool/servers/cluster_state.h"
#include "sim/events.h"
#include "sim/upgrade/run.h"

namespace pgdba::sim::upgrade {

using Phase = model::Upgrade::Phase;
using Stage = model::UpgradeMark::Stage;
using Rows = std::bitset<1024>;  // one bit for each write

inline constexpr Duration kTtl = 4s;
inline constexpr int kFirstMajor = 15;

enum class Server { stopped, standby, primary };

struct Directory {
  std::string system;  // empty: the directory is missing or incomplete
  int major = 0;
  Rows converted;  // from before the last upgrade; replication does not repair these
  Rows logged;
  Lsn checkpoint, wal_end;
  std::optional<Server> shut_down_as;
  bool disabled = false;
  bool can_start = true;        // false: its programs were removed
  Time rejects_logins_until{};  // of the replication role
  uint64_t inodes = 0;          // equal in directories that share files

  [[nodiscard]] bool has(const Rows& rows) const { return !system.empty() && (rows & ~(converted | logged)).none(); }
};

struct Keys : model::ClusterView {
  std::optional<model::Upgrade> record;

  [[nodiscard]] bool in(Phase phase) const { return record && record->phase == phase; }
  [[nodiscard]] bool names(const Directory& directory) const {
    return initialize && initialize->value == directory.system;
  }
  [[nodiscard]] bool may_elect(const std::string& name) const {
    return !sync || sync->value.leader == name || sync->value.standbys.contains(name);
  }
  template <class T>
  [[nodiscard]] model::Keyed<T> keyed(T value) const {
    return {std::move(value), revision};
  }
};

template <class T>
model::Revision revision_of(const std::optional<model::Keyed<T>>& key) {
  return key ? key->mod : 0;
}

struct Disk {
  Directory data, staged, retired;
  model::UpgradeMark mark;
  int programs = kFirstMajor;
};

struct Agent {
  ha::Upgrader upgrader;
  std::shared_ptr<const Keys> keys;
  uint64_t id = 0, job = 0;
  ha::UpgradeView view{};
  bool suspended = false;
  std::string state{};
  Time write_at{}, acquire_at{};
};

struct Member {
  std::string name;
  bool can_sync = true, lost_disk = false;
  Disk disk;
  std::optional<Agent> agent;
  Server server = Server::stopped;
  const Member* upstream = nullptr;
  model::Revision lock = 0;
  uint64_t lock_etcd = 0;  // the cluster ID of the etcd that holds the lock
  Time deadline{}, key_expires{};
  Time down_until{}, stale_until{}, cut_until{}, slow_until{}, lags_until{}, fails_until{};

  [[nodiscard]] bool runs_core() const { return agent && !agent->suspended; }
};

class Cluster {
 public:
  Cluster(uint64_t seed, ha::UpgradeRules rules, bool trace);
  Report run();

 private:
  // cluster.cpp
  void repeat(Duration interval, Events::Fn action);
  void step_pooler();
  void write_row(Member& primary);
  void check_copy_remains(const Member& member);
  [[nodiscard]] std::string unsettled() const;
  void settle();
  void require(bool condition, std::string_view who, std::string_view violation);
  void note(std::string_view who, std::string_view text);
  void count(std::string_view who, const std::string& event);
  [[nodiscard]] Time now() const { return events_.now(); }

  // keys.cpp
  Keys& change_keys();
  Duration send(const Member& from, Events::Fn transaction);
  void submit(Member& from, ha::UpgradeWrite write);
  void apply(const Member& from, const ha::UpgradeWrite& write);
  void replace_system(Keys& keys, const ha::UpgradeWrite& write);
  void expire_leases();
  void replace_etcd(Keys keys);

  // driver.cpp
  void start_agent(Member& member);
  void step_agent(Member& member);
  void schedule_job(Member& member, ha::UpgradeJob job, bool begun);
  bool begin_job(Member& member, ha::UpgradeJob job);
  ha::UpgradeJobResult complete_job(Member& member, ha::UpgradeJob job);
  void shut_down(Member& member);

  // failover.cpp
  void step_core(Member& member);
  void lead(Member& member);
  void follow(Member& member, const Member& leader);
  void request_lock(Member& member);
  void take_lock(Member& member);
  void recreate_keys(Member& member);
  void start_server(Member& member, Server role);
  void replicate(const Member& primary);
  [[nodiscard]] bool streams(const Member& standby, const Member& primary) const;
  [[nodiscard]] bool serves(const Member& member) const;
  Member& named(const std::string& name) { return *std::ranges::find(members_, name, &Member::name); }

  // operator.cpp
  void step_operator();
  void start_upgrade(Member& source);
  void end_upgrade(Member& member);
  void repair();

  // failures.cpp
  void maybe_fail(double weight);
  void fail(Member& member);
  void damage_kept_member();
  void lose_disk(Member& member);
  void lose_etcd();

  Random random_;
  Events events_;
  ha::UpgradeRules rules_;
  bool trace_;
  Report report_;
  std::vector<Member> members_;
  uint64_t next_id_ = 1;

  model::DynamicConfig config_;
  bool replica_lease_ = false;
  double fault_rate_ = 0;
  bool faults_stopped_ = false, may_lose_disk_ = false, may_lose_etcd_ = false, etcd_lost_ = false,
       rollback_sent_ = false;

  std::shared_ptr<const Keys> etcd_ = std::make_shared<Keys>();
  std::vector<std::shared_ptr<const Keys>> snapshots_;
  Time lock_expires_{};
  model::Term newest_term_ = 0;

  pool::UpgradeHold hold_;
  Time pooler_busy_until_{}, pooler_cut_until_{};
  std::string command_;  // the ID of the upgrade for which a command waits
  int attempts_left_ = 3, commits_ = 0;
  bool decision_replaced_ = false;  // a later upgrade has overwritten the record of a committed one

  struct System {
    Rows acknowledged;
    const Member* leader = nullptr;
  };
  std::map<std::string, System> systems_;
  std::string current_system_;
  Rows acknowledged_;  // without those that a rollback has given up
  size_t next_row_ = 0;
  std::map<uint64_t, int> started_major_;  // by Directory::inodes
};

}  // namespace pgdba::sim::upgrade
