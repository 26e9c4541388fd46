// Changes of the declared replication slots by `pgdba cluster config set`.
#pragma once

#include <string>

#include "base/outcome.h"

namespace pgdba::ops {

// On the command line, null always removes a slot. In a PATCH that creates the section, it would declare the slot.
std::string omit_absent_slots(std::string patch, const std::string& current);

// Refuses another type, database or plugin for a declared slot. PostgreSQL cannot alter them, so the slot would either
// be dropped with its pending changes or differ from its declaration.
Outcome<void> check_slot_definitions(const std::string& current, const std::string& patched);

}  // namespace pgdba::ops
