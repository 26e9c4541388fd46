// What the members report, and the state of the services that run on this machine.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "client/observe.h"
#include "deploy/context.h"
#include "deploy/etcd_quorum.h"
#include "deploy/program_survey.h"
#include "deploy/supervisor/supervised.h"

namespace pgdba::deploy {

struct EtcdSight {
  std::string name;
  std::string client_url;  // empty: it cannot be queried from here, and `leader` is unknown
  std::optional<int> pid;
  bool healthy = false;
  bool leader = false;
  std::string state;  // running, stopped, killed, frozen, down
  std::optional<int64_t> restarts;
  bool responds = false;
};

// Supplements Sight for managed clusters, from the process table or from Docker.
struct MachineSight {
  struct Part {
    std::string name;
    std::optional<NodePids> pids;  // the pooler's is that of an agent; of containers there are none
    std::string state;             // running, stopped, killed, frozen, crashed, down
    int64_t restarts = 0;
    std::string last_exit;  // empty: never
    std::string log_dir{}, data_dir{};
    [[nodiscard]] bool running() const { return state == "running"; }
  };
  std::vector<Part> nodes;
  std::vector<EtcdSight> etcd;
  std::optional<Part> pooler;  // none: the cluster has none
  uint16_t pooler_port = 0;
  std::string manager;  // describes what restarts the services
  struct Supervisor {
    std::optional<int> pid;
  };
  std::optional<Supervisor> supervisor;
};

struct FullSight {
  Sight sight;
  std::optional<MachineSight> machine;
  std::string machine_unknown;  // why Docker could not be asked
  bool managed = false;         // the JSON field of that name
  std::optional<EtcdQuorum> quorum{};
  std::optional<ProgramSurvey> programs{};
};

}  // namespace pgdba::deploy
