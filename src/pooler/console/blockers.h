// The clients whose transactions on the primary delay a planned switchover.
#pragma once

#include <string>
#include <vector>

#include "pooler/console/snapshot.h"

namespace pgdba::pooler {

class Worker;

// On the worker's thread.
std::vector<ConnFigures> clients_in_flight(Worker& worker);

// One line that names the oldest few; empty if there are none.
std::string describe_clients(std::vector<ConnFigures> clients);

}  // namespace pgdba::pooler
