// One node's agent: observe → decide → act, on one thread.
//
// Everything that may change the decision wakes step(): a key of etcd, a reading of PostgreSQL, the end of an action, an
// operator's request, the time that the core asked for. step() takes one consistent View, asks ha::Core, hands the actions
// to the lanes and logs what changed. Nothing here decides.
//
// Order of calls: prepare(), then run() as a task; stop_requested() and reload() from signals.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "agent/access_monitor.h"
#include "agent/action_check_api.h"
#include "agent/action_log.h"
#include "agent/backups.h"
#include "agent/dynamic.h"
#include "agent/failsafe_api.h"
#include "agent/flow_monitor.h"
#include "agent/hands.h"
#include "agent/health_monitor.h"
#include "agent/hooks/hooks.h"
#include "agent/lanes.h"
#include "agent/leader_tally.h"
#include "agent/local_pg.h"
#include "agent/outage_cause.h"
#include "agent/peers.h"
#include "agent/planned_restart.h"
#include "agent/pooler_relay.h"
#include "agent/program_updates.h"
#include "agent/rendering.h"
#include "agent/rest/api.h"
#include "agent/rest/node.h"
#include "agent/server_registry.h"
#include "agent/settings_check.h"
#include "agent/sites/site_api.h"
#include "agent/strict_mode.h"
#include "agent/surroundings.h"
#include "agent/ui/film.h"
#include "agent/ui/site.h"
#include "agent/upgrade/upgrade_api.h"
#include "conf/agent_settings.h"
#include "conf/patroni_yaml.h"
#include "dcs/cluster_watch.h"
#include "dcs/store.h"
#include "ha/core.h"
#include "net/http_server.h"
#include "net/loop.h"

namespace pgdba::agent {

inline constexpr int kBeginAnew = -1;  // in place of an exit code: the process creates a new Agent

class Agent final : public rest::Node {
 public:
  struct Parts {
    net::Loop& loop;
    dcs::Store& store;
    conf::AgentSettings settings;
    std::string prefix;       // of the cluster's keys
    std::string run_id;
    std::shared_ptr<net::TlsContext> peer_tls;  // for https peers; may be empty
    std::string settings_file{};                // may be empty
  };
  explicit Agent(Parts parts);
  ~Agent() override;

  // Folders, programs, what an earlier agent left. Blocking, some 50 ms. Errors are for the operator.
  Result<void> prepare();
  // Until the core says so, or cannot_start() is filled. The exit code.
  Task<int> run();
  // run() has ended for a restore in place (replacement.h).
  [[nodiscard]] bool is_replaced() const { return orders_.replaced; }

  void stop_requested();  // SIGTERM; again: do not wait for clients
  // An earlier agent has left a PostgreSQL, and this one has not begun to look after it, as while etcd is away.
  [[nodiscard]] bool has_untended_server() const;
  Task<void> stop_untended_server();  // after run(); in pause it stays
  void set_reload(std::function<Result<conf::SettingsReading>()> read) { read_settings_ = std::move(read); }

  // rest::Node
  [[nodiscard]] BootTime now() const override { return loop_.now(); }
  [[nodiscard]] WallTime wall() const override { return loop_.wall_now(); }
  [[nodiscard]] const conf::AgentSettings& settings() const override { return settings_; }
  [[nodiscard]] wire::NodeStatus status() const override;
  [[nodiscard]] const model::ClusterView* cluster() const override { return watch_.view(); }
  [[nodiscard]] bool cluster_fresh() const override;
  [[nodiscard]] bool believes_leader() const override;
  [[nodiscard]] Lsn leader_lsn() const override;
  [[nodiscard]] const model::DynamicConfig& dynamic() const override { return dynamic_.in_force(); }
  [[nodiscard]] Duration late() const override;
  [[nodiscard]] std::vector<wire::OwnMetric> metrics() const override;
  Task<Result<dcs::TxnResult>> write(dcs::Txn txn, BootTime deadline) override;
  Task<void> look_again(BootTime deadline) override;
  Task<bool> changed(BootTime deadline) override { return changed_.wait_until(deadline); }
  Task<Result<wire::NodeStatus>> ask(std::string api_url, BootTime deadline) override;
  Task<Result<net::Response>> pass_on(std::string api_url, net::Request request, BootTime deadline) override;
  Task<std::vector<dcs::MemberHealth>> look_at_etcd() override { return store_.look(); }
  Task<Result<ha::Answer>> operate(ha::Request::Kind kind, bool force, BootTime deadline) override;
  [[nodiscard]] bool restart_planned() const override { return planned_.has_value(); }
  void plan_restart(std::optional<PlannedRestart> plan) override;
  Result<void> reload() override;

 private:
  Task<void> run_core();
  void step();
  ha::View take_view();
  void follow_plan();
  void publish_drain_tag(bool draining);
  void note_cluster();
  [[nodiscard]] model::Conditions conditions() const;
  void render_files();
  bool merge_dynamic_settings();  // into settings_; true: they changed
  void distribute_settings();     // after each change of settings_, by a reload or by the dynamic configuration
  void apply_start_settings();
  bool load_passwords();  // true: the password of a role has changed
  Task<void> watch_surroundings();
  Task<void> await_first_reading();
  Task<void> await_overdue_renewal();
  Task<Result<void>> refuse_duplicate();
  Task<Result<void>> serve();
  Task<net::Response> answer_heartbeat(const net::Request& request, const net::PeerAddress& peer);
  Task<net::Response> answer_reload(const net::Request& request, const net::PeerAddress& peer);
  // After reload(). False: only the agent has reloaded, and a warning gives the reason.
  Task<Result<bool>> await_reload(std::vector<std::string>& warnings, BootTime deadline);
  net::HttpServerOptions server_options() const;

  net::Loop& loop_;
  dcs::Store& store_;
  conf::AgentSettings settings_;
  struct Merged {
    conf::PostgresqlSettings at_start;  // for the keys that require a restart of the agent
    std::string json{};                 // the dynamic configuration that settings_ includes
    std::vector<std::string> problems{};
  } merged_{settings_.postgresql};
  std::string prefix_;
  net::Event wake_;
  net::Event changed_;       // for REST requests that wait for an effect
  Hooks hooks_{loop_, settings_, [this] { wake_.notify(); }};
  LocalPg local_;
  dcs::ClusterWatch watch_;
  Peers peers_;
  PoolerRelay pooler_relay_;
  ClientAccess client_access_;
  Dynamic dynamic_;
  AgentHands hands_;
  Lanes lanes_;
  std::string run_id_;
  std::optional<ha::Core> core_;  // from the moment at which run() knows the configuration
  FailsafeApi failsafe_{loop_, *this, local_, core_};
  UpgradeDriver upgrade_;
  UpgradeApi upgrade_api_;
  Backups backups_;
  AccessMonitor access_;
  SettingsCheck settings_check_;
  OutageCause outage_;
  FlowMonitor flow_{settings_.name};
  ProgramUpdates updates_{loop_, *this, local_};
  ServerRegistry registry_{loop_, store_};
  StrictMode strict_mode_{loop_, *this, store_};
  SiteLink site_link_;
  SiteApi site_api_{loop_, *this, local_, site_link_, store_, prefix_};
  HealthMonitor health_;
  ActionCheckApi action_check_{loop_, *this, health_, [this] { return local_.server().local_target("pgdba_check"); }};
  rest::Api api_;
  ui::Film film_;
  ui::Site site_;
  std::unique_ptr<net::HttpServer> server_;
  ActionLog log_;

  struct Steps {
    BootTime next_at{};
    model::Conditions conditions;  // of the last decision
    BootTime burst_since{};
    int burst = 0;
  } steps_;
  struct Orders {
    std::vector<ha::Request> requests;
    std::map<uint64_t, std::optional<ha::Answer>> answers;  // of those that a REST request waits for
    uint64_t next_id = 1;
    ha::ActionId next_own_action = kOwnActions;
    bool replaced = false;
  } orders_;
  struct Tally {  // is only shown in the metrics
    LeaderTally leaders;
    Surroundings surroundings;
    uint64_t steps = 0;
    uint64_t actions = 0;
  } tally_;
  struct Told {
    std::map<std::string, std::string> members;  // conn_urls as the observer knows them
    std::map<std::string, model::Revision> unreadable;
  } told_;
  std::optional<PlannedRestart> planned_;
  struct LastReload {  // the parts of the file that were not applied
    std::vector<std::string> warnings;
    std::string certificate_error;
  } last_reload_;
  Rendering rendering_;
  std::string rendering_message_;     // why the last rendering failed or wrote nothing
  model::Revision config_shown_ = 0;  // PostgreSQL has the parameters of this revision, and the last reading what it makes of them
  std::optional<int> exit_code_;
  std::function<Result<conf::SettingsReading>()> read_settings_;
};

}  // namespace pgdba::agent
