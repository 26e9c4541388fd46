// Asks the PostgreSQL of several members at once, as a superuser who changes nothing.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "cli/observe.h"
#include "net/pq.h"
#include "node/node_file.h"

namespace pgdba::cli {

struct Door {
  std::string member;
  net::PgTarget target;
  std::string psql;    // the same for a person to type, up to the options
  std::string closed;  // why it need not be tried; empty: try
};
// `node`: what this server knows of the cluster, if it belongs to one of `pgdba node`.
std::vector<Door> doors_of(const Target& target, const Sight& sight, const std::optional<node::NodeFile>& node);

struct Told {
  std::vector<std::optional<net::Rows>> answers;  // one for each question
  std::string problem;                            // why some are missing; empty: none is
  bool connected = false;
  std::optional<double> ahead;  // seconds that its clock is before ours
};
// `questions` has one list for each door. The results are in the order of the doors, at the latest after `patience`.
std::vector<Told> ask_postgres(net::Loop& loop, const std::vector<Door>& doors,
                               const std::vector<std::vector<std::string>>& questions, Duration patience);

}  // namespace pgdba::cli
