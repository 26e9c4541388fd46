// The facts for doctor/ that depend on where a setting comes from or why a member is down, with the command that
// removes the cause. No I/O.
#pragma once

#include <string>

#include "ops/diagnosis/doctor_facts.h"
#include "ops/types.h"

namespace pgdba::ops {

// Refines the row of one of `pgdba status`'s problems with what the member's agent reports.
void add_remedy(const Sight& status, const MemberSight& member, doctor::Fact& problem);

// Lists the stored settings without effect. `config`: the dynamic configuration.
void ineffective_setting_facts(const Sight& status, const std::string& config, const Commands& commands,
                               doctor::Facts& facts);

// Adds `as_owner`, `mode`, `origin` and `reset` to the rows of the queries.
void setting_facts(const std::string& config, doctor::Facts& facts);

// A member whose PostgreSQL should accept connections, but on which the checks could not run. `has_password`: pgdba
// knows the superuser's password, so a failed login is the server's fault. An external cluster for which the caller
// has no credentials is not at fault.
doctor::Fact unchecked_fact(const deploy::ConnectionInfo& connection, const Told& told, bool has_password,
                            const Commands& commands);

}  // namespace pgdba::ops
