// Who has which data while nobody leads, as GET /recovery tells it: who could lead, and what that may cost. Pure.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "base/lsn.h"
#include "base/outcome.h"
#include "wire/json_value.h"

namespace pgdba::ops {

struct Holder {
  std::string name;
  std::string system_id;  // of its database; empty: not known
  bool told = false;      // it has said in etcd, which knows no cluster, that it has data
  bool recorded = true;   // and has a record of the cluster that this data is of
  bool running = false;
  bool may_lead = true;
  std::optional<int64_t> term;
  std::optional<int64_t> timeline;
  std::optional<Lsn> lsn;
  [[nodiscard]] bool ready() const { return running && lsn.has_value(); }
};

std::vector<Holder> read_holders(const wire::JsonValue& recovery);

bool one_database(const std::vector<Holder>& holders);  // no two system identifiers differ

// The member `wanted`, else the one with the newest data. Data of different databases cannot be compared: then it is
// refused without `wanted`. `flag` names the cluster in the commands to run next.
Outcome<const Holder*> choose_leader(const std::vector<Holder>& holders, const std::string& wanted,
                                     const std::string& flag);

// What may be lost when this one leads, in sentences that begin with a space; empty: nothing that is known.
std::string possible_cost(const std::vector<Holder>& holders, const Holder& leader);

// Why no member leads by itself, and what to run; empty: somebody leads or soon will, or there is no data yet.
std::string why_none_leads(const wire::JsonValue& recovery, const std::string& flag);

}  // namespace pgdba::ops
