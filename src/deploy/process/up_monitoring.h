// `up --monitoring`: Prometheus and its exporters beside a cluster of processes.
#pragma once

#include "client/observe.h"
#include "deploy/context.h"
#include "deploy/process/machine.h"

namespace pgdba::deploy {

// Programs and ports; refuses before anything is written. Nothing where the cluster is monitored already.
Outcome<void> plan_monitoring(const Context& context, ClusterFile& cluster);

// The pooler that runs answers Prometheus from now on, without losing a client.
void tell_pooler(const Machine& machine);

// Requires a writable cluster. Creates the exporters' role, starts the missing processes, and waits until Prometheus
// responds.
Outcome<void> start_monitoring(Context& context, const Machine& machine, const Target& target, const Sight& status);

}  // namespace pgdba::deploy
