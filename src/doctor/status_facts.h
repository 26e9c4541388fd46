// The facts that follow from the cluster's status, and the conditions that the checks derive from facts without a
// query. The command line and the agents use them alike.
#pragma once

#include <functional>
#include <string>

#include "base/time.h"
#include "doctor/facts.h"
#include "wire/sight.h"

namespace pgdba::doctor {

// Starts a row about a member, or about the cluster if the name is empty.
using RowFor = std::function<Fact(const std::string& member)>;

// The tables kMembers, kCluster and kBackups. `config` is the dynamic configuration, as JSON.
void add_status_facts(const wire::Sight& status, const std::string& config, WallTime now, const RowFor& row,
                      Facts& facts);
// The table kFarDisks.
void add_reported_disks(const wire::Sight& status, const RowFor& row, Facts& facts);
// The table kCertificates.
void add_reported_certificates(const wire::Sight& status, WallTime now, Facts& facts);

// Adds the findings of the checks that have a code, then concludes the conditions (wire/health.h).
void complete_conditions(wire::Sight& status, const Facts& facts, WallTime now);

}  // namespace pgdba::doctor
