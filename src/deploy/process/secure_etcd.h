// Creates and renews etcd's certificate, and converts an existing etcd to TLS.
//
// The client ports change together, while the cluster is stopped. The peer URLs are part of etcd's replicated data, so
// they change one member at a time while the other two keep the quorum. cluster.json records each step, and any later
// `up` continues an interrupted conversion.
#pragma once

#include "deploy/process/up_plan.h"

namespace pgdba::deploy {

// A running cluster is converted only with --secure-etcd, because it has to stop.
bool converts_etcd(const UpOptions& options, const ClusterFile& cluster);

// Without --secure-etcd, a failed conversion is only a warning.
// Requires the cluster's lock and its generated files. Updates `plan.cluster`, and can leave services stopped.
Outcome<void> prepare_secure_etcd(Context& context, const UpOptions& options, UpPlan& plan,
                                  const os::Identity& identity);

}  // namespace pgdba::deploy
