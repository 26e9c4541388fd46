// The health of a cluster. `pgdba status`, its --check, the web page and the metric pgdba_condition all show what these
// functions return.
#pragma once

#include <span>
#include <string>
#include <string_view>

#include "base/time.h"
#include "model/condition.h"
#include "wire/sight.h"

namespace pgdba::wire {

enum class Health {
  healthy,
  paused,    // and otherwise healthy
  degraded,  // it accepts writes, but has a problem
  critical,  // it does not accept writes, or can lose some
  unknown,   // the observer has too little information
};
std::string_view to_string(Health health);

Health judge_health(const Sight& status);

// Adds the conditions that follow from the members' responses, and those that the members report themselves.
void add_member_conditions(Sight& status);

struct EtcdMemberState {
  std::string name;
  std::string state;  // empty: it responds and has a leader
  bool voter = true;
};
// For an observer that has queried etcd's members. `doubt` follows the statement that there is no quorum.
model::Conditions etcd_conditions(std::span<const EtcdMemberState> members, const std::string& doubt = {});
bool is_about_etcd_storage(const model::Condition& condition);  // what dcs/health.h finds

// To be called last. Infers a loss of etcd's quorum that was not observed directly. While etcd is full or has no
// quorum, removes the advice to run `pgdba cluster recover`, which must write to etcd and can discard writes that
// return with it.
void conclude_conditions(Sight& status, WallTime now);
bool etcd_prevents_recovery(const Sight& status);

}  // namespace pgdba::wire
