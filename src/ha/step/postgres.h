// Requests to configure or stop PostgreSQL that need no memory of earlier steps.
#pragma once

#include <string>

#include "ha/step/step.h"

namespace pgdba::ha {

// The configuration of a standby with this kind of source.
model::PgConfig standby_config(const Step& step, model::PgConfig::Upstream upstream);
// Whether the files, and the running server if there is one, have this configuration.
bool has_config(const Step& step, const model::PgConfig& want);
// Applies the configuration. Returns true if it is already in effect.
bool configure(Step& step, const model::PgConfig& want, const std::string& why);
// Kills the server, and overtakes every other local action.
void stop_now(Step& step, const std::string& why);
// A fast shutdown, which becomes an immediate one after Budgets::fast_stop.
void stop_fast(Step& step, const std::string& why);
// The same for a primary, with `budget` limited by primary_stop_timeout.
void stop_primary(Step& step, Duration budget, const std::string& why);

}  // namespace pgdba::ha
