// Finds the preload libraries that make logins fail, and the settings with which a suggested psql command would fail.
#pragma once

#include "ops/diagnosis/doctor_facts.h"
#include "ops/diagnosis/examine.h"

namespace pgdba::ops {

// Runs the checks that need sessions of their own, then adds to each psql command in the facts the options that it
// needs on its member. Call it after all other queries, and before setting_facts() and explain_slots().
void session_facts(net::Loop& loop, const Commands& commands, Duration timeout, Examination& seen);

}  // namespace pgdba::ops
