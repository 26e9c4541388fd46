// The cluster as the page shows it, as JSON: names and units of `pgdba status -o json`, and what only this page draws.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "base/time.h"
#include "dcs/health.h"
#include "model/cluster.h"
#include "wire/json_value.h"
#include "wire/sight.h"

namespace pgdba::agent::ui {

struct PictureInput {
  const wire::Sight* status = nullptr;          // never null
  const model::ClusterView* cluster = nullptr;  // nullptr: etcd was never read
  std::vector<dcs::MemberHealth> etcd;
  std::map<std::string, wire::JsonValue> transactions;  // by member, as Transactions::read() has them
  bool stale = false;                                   // etcd is unreachable, so `cluster` is outdated
  std::string member;                                   // the member that serves the page
  bool login = false;                                   // changes want a password
  uint64_t films = 0;                                   // another number: there is a new one
  WallTime now{};
};
std::string picture(const PictureInput& in);

// The member's upstream server, according to the WAL senders. Empty if no responding member reports it.
std::string upstream_of(const wire::Sight& status, const std::string& member);

}  // namespace pgdba::agent::ui
