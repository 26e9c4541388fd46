// Interprets GET /recovery while there is no leader: the candidates, and the possible data loss with each. No I/O.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <vector>

#include "base/lsn.h"
#include "base/outcome.h"
#include "wire/json_value.h"

namespace pgdba::ops {

struct Holder {
  std::string name;
  std::string system_id;  // of its database; empty: not known
  bool told = false;      // it has reported its data in etcd, which has no cluster
  bool recorded = true;   // and has a record of the cluster that this data is of
  bool running = false;
  bool may_lead = true;
  std::optional<int64_t> term;
  std::optional<int64_t> timeline;
  std::optional<Lsn> lsn;
  std::set<std::string> conflicts;  // members with another history of the same database
  [[nodiscard]] bool ready() const { return running && lsn.has_value(); }
};

std::vector<Holder> read_holders(const wire::JsonValue& recovery);

bool one_database(const std::vector<Holder>& holders);  // no two system identifiers differ

// The member `wanted`, else the one with the newest data. Different databases and conflicting histories cannot be
// ranked, and require `wanted`. `flag` names the cluster in the commands to run next.
Outcome<const Holder*> choose_leader(const std::vector<Holder>& holders, const std::string& wanted,
                                     const std::string& flag);

// Describes the possible data loss if this member is promoted, in sentences that begin with a space. Empty if none is
// known.
std::string possible_cost(const std::vector<Holder>& holders, const Holder& leader);

// Why there is no automatic election, and what to run. Empty if there is or soon will be a leader, or no data exists
// yet.
std::string why_none_leads(const wire::JsonValue& recovery, const std::string& flag);

}  // namespace pgdba::ops
