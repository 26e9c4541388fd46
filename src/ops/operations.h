// Operations on a running cluster of any kind.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "deploy/context.h"
#include "deploy/node_commands.h"
#include "deploy/options.h"
#include "deploy/service_control.h"
#include "ops/types.h"

namespace pgdba::ops {

struct VerbOptions {
  deploy::TargetOptions target;
  deploy::Verb verb = deploy::Verb::stop;
  std::vector<std::string> what;  // member, primary, replica, etcd1, etcd-leader, all
  bool wait = true;               // for the consequence in the cluster: a new leader, the node streaming again
  double timeout_s = 60;
};
Done act_on(Context& context, const VerbOptions& options);
Done node_stop(Context& context, const deploy::NodeOptions& options);  // `stop all` on this server

struct MoveOptions {  // switchover and failover
  deploy::TargetOptions target;
  bool failover = false;
  std::string candidate;
  bool allow_data_loss = false;
  bool allow_slot_loss = false;
  bool terminate_clients = false;
  double timeout_s = 60;
};
struct LeaderChange {
  std::optional<std::string> from;
  std::string to;  // empty in a dry run
};
Outcome<LeaderChange> move_leader(Context& context, const MoveOptions& options);

struct MembersOptions {  // restart, reload, reinit
  deploy::TargetOptions target;
  std::vector<std::string> members;  // none: all (not for reinit)
  std::string role;                  // only those: primary, replica
  bool pending = false;              // restart: only those that wait for one
  bool force = false;                // reinit: also when a job runs there
  bool from_leader = false;          // reinit: ignore clonefrom and the replica methods
  double timeout_s = 120;
};
Done restart(Context& context, const MembersOptions& options);
Done reload(Context& context, const MembersOptions& options);
Done reinit(Context& context, const MembersOptions& options);

struct PauseOptions {
  deploy::TargetOptions target;
  bool pause = true;
  double timeout_s = 30;
};
Done pause(Context& context, const PauseOptions& options);

struct ConfigOptions {
  deploy::TargetOptions target;
  std::vector<std::string> assignments;  // "ttl=5", "postgresql.parameters.work_mem=8MB", "x=null" removes
  std::string file;                      // a YAML or JSON document to merge in; "-": stdin
  bool force = false;                    // store settings that failed validation
  bool part_of_plan = false;             // the caller shows the changes and the pending restarts
  double timeout_s = 30;
};
Done config_set(Context& context, const ConfigOptions& options);

struct ReportOptions {
  deploy::TargetOptions target;
  std::string file;  // empty: named after the cluster and the time, in the current directory
  std::optional<double> timeout_s;
};

}  // namespace pgdba::ops
