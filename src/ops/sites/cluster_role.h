// `pgdba cluster promote`, `demote` and `unlink`. Each continues where an interrupted run stopped.
#pragma once

#include "ops/types.h"
#include "wire/json_value.h"

namespace pgdba::ops {

class ClusterAction;

struct ClusterRoleOptions {
  deploy::TargetOptions target;
  std::string action;  // promote, demote or unlink
  bool force = false;
  std::string host, port, restore_command, primary_slot_name, application_name;  // demote, without a second site
  double timeout_s = 300;
  [[nodiscard]] bool names_source() const { return !host.empty() || !port.empty() || !restore_command.empty(); }
};

struct ClusterRoleChange {
  bool changed = false;
  std::string leader = {};
  wire::JsonValue diverged = {};  // the WAL that was saved; null if there was none
};

Outcome<ClusterRoleChange> change_cluster_role(Context& context, const ClusterRoleOptions& options);
Outcome<ClusterRoleChange> change_site_role(ClusterAction& action, const ClusterRoleOptions& options);

// For operations that the other site could not follow.
Outcome<void> refuse_with_second_site(const Sight& status, const std::string& reason, std::string hint = {});

std::unexpected<Failure> refuse_in_pause(const ClusterAction& action);

}  // namespace pgdba::ops
