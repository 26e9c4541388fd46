// Asks the PostgreSQL of several members at once, as a superuser who changes nothing.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "client/observe.h"
#include "deploy/connections.h"
#include "net/pq.h"

namespace pgdba::ops {

struct Told {
  std::vector<std::optional<net::Rows>> answers;  // one for each question
  std::string problem;                            // why some are missing; empty: none is
  bool connected = false;
  std::optional<double> ahead;  // seconds that its clock is before ours
};
// `questions` has one list for each door. The results are in the order of the doors, at the latest after `patience`.
std::vector<Told> ask_postgres(net::Loop& loop, const std::vector<deploy::Door>& doors,
                               const std::vector<std::vector<std::string>>& questions, Duration patience);

}  // namespace pgdba::ops
