// The state of an etcd cluster whose members run on several servers.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "model/condition.h"

namespace pgdba::deploy {

struct EtcdQuorum {
  struct Member {
    std::string name;  // of its server
    bool voter = false;
    std::string state;  // "ok", "not responding", "without a leader" or "in another cluster"
    [[nodiscard]] bool healthy() const { return state == "ok"; }
  };
  std::vector<Member> members;            // empty: unknown
  model::Conditions problems;             // each with the field `remedy`
  std::optional<int> failures_tolerated;  // unset: no quorum was observed
  std::string unchecked;                  // why the caller cannot query etcd
};

}  // namespace pgdba::deploy
