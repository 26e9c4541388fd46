// The dynamic configuration in force, and what PostgreSQL's files get from it.
//
// Invariant: only parameters, hba and ident lines go this way. What the core decides (upstream, sync names, gate, term)
// is never touched: the files are rendered again from what is in force on disk at that moment.
//
// Order of calls: load() before the first action, take() with each new view, run() as a task.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "agent/client_access.h"
#include "agent/local_pg.h"
#include "agent/standby_settings.h"
#include "conf/agent_settings.h"
#include "conf/dynamic_postgresql.h"
#include "model/cluster.h"
#include "model/condition.h"
#include "model/config.h"
#include "net/loop.h"

namespace pgdba::agent {

class Dynamic {
 public:
  // `render` asks for the files to be rendered again (through the local lane).
  Dynamic(net::Loop& loop, LocalPg& local, ClientAccess& access, const conf::AgentSettings& settings, std::function<void()> render);
  Dynamic(const Dynamic&) = delete;
  Dynamic& operator=(const Dynamic&) = delete;

  // Before etcd was read: patroni.dynamic.json of an earlier life, else bootstrap.dcs. Not checked by the postgres program
  // yet (run() does, and so does pg/ before it writes them): an agent that is restarted beside a primary has the lease to
  // renew first.
  void load();
  // After the first take(): data without a copy, as a restore leaves it, must not start with bootstrap.dcs while run() is not that far.
  void replace_defaults();
  void take(const model::ClusterView& view);
  void reload(const conf::AgentSettings& settings);  // the local file changed
  Task<void> run();

  // With Patroni's bounds applied to the timings.
  [[nodiscard]] const model::DynamicConfig& in_force() const { return in_force_; }
  // As it was wanted, and its text: what the leader writes when etcd has none.
  [[nodiscard]] const model::DynamicConfig& wanted() const { return wanted_; }
  [[nodiscard]] const std::string& json() const { return json_; }
  // The revision of the configuration whose parameters the files get.
  [[nodiscard]] model::Revision computed() const { return computed_; }
  // The number of calls of reload(), and the number of those whose parameters the files get.
  [[nodiscard]] uint64_t reloads() const { return reloads_; }
  [[nodiscard]] uint64_t computed_reloads() const { return computed_reloads_; }
  // One for each parameter that PostgreSQL does not take.
  [[nodiscard]] const model::Conditions& refused() const { return refused_; }
  // A message for each access rule that cannot be applied.
  [[nodiscard]] const std::vector<std::string>& access_problems() const { return access_problems_; }
  // Both of these, and a message for each value that the agent omits or replaces.
  [[nodiscard]] const std::vector<std::string>& warnings() const { return warned_; }

 private:
  Task<std::optional<bool>> compute_inputs();  // whether they differ from those before; nullopt: they could not be checked
  Task<void> keep_copy();
  [[nodiscard]] pg::FileInputs current_inputs(std::vector<std::string>& warnings);
  void update_standby_settings(const model::ClusterView& view);
  void tell_adjusted();
  void warn_of_ineffective_settings();  // once for each, while it stays stored
  void set(const model::DynamicConfig& config, std::string json, bool patroni_members);

  net::Loop& loop_;
  LocalPg& local_;
  ClientAccess& access_;
  conf::AgentSettings settings_;
  std::function<void()> render_;
  net::Event changed_;
  bool workers_by_default_;  // see wire/background_workers.h
  model::DynamicConfig wanted_;
  model::DynamicConfig in_force_;
  StandbySettings standby_;
  std::string json_;
  model::Revision revision_ = 0;  // of json_
  model::Revision computed_ = 0;
  uint64_t reloads_ = 0, computed_reloads_ = 0;
  std::string copied_;       // what patroni.dynamic.json holds
  bool patroni_members_ = false;
  bool sends_feedback_ = false;  // for the logical slots of this member, or of one that streams through it
  std::string adjusted_;     // the timings that the log has told of
  std::optional<pg::FileInputs> inputs_before_check_;
  model::Conditions refused_;
  std::vector<std::string> warned_, ineffective_, access_problems_;
  std::pair<model::Revision, bool> examined_{};  // the revision and patroni_members_ behind ineffective_
};

// `settings` with the `postgresql` keys of the dynamic configuration `json`.
conf::MergedSettings with_dynamic_settings(const conf::AgentSettings& settings, const std::string& json);

// Removes the parameters that the postgres program rejects, in all roles, and returns a message for each.
Task<Result<model::Conditions>> remove_invalid_parameters(net::Loop& loop, const LocalPg& local, pg::FileInputs& inputs, BootTime deadline);

// The whole of pg::FileInputs but the check by the postgres program.
pg::FileInputs file_inputs(const conf::AgentSettings& local, const model::DynamicConfig& dynamic, int version, std::vector<std::string>& warnings);

}  // namespace pgdba::agent
