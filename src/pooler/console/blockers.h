// The clients whose transactions on the primary delay a planned switchover.
#pragma once

#include <string>
#include <vector>

#include "pool/core.h"
#include "pooler/console/snapshot.h"

namespace pgdba::pooler {

class Worker;

// On the worker's thread.
std::vector<ConnFigures> clients_in_flight(Worker& worker);

// Disconnects these clients, except those whose transaction can be recovered on the next primary.
void end_transactions_in_flight(pool::Core& core);

// One line that names the oldest few; empty if there are none.
std::string describe_clients(std::vector<ConnFigures> clients);

}  // namespace pgdba::pooler
