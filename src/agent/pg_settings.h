// Translates the agent's settings into those of its PostgreSQL server.
#pragma once

#include "conf/agent_settings.h"
#include "pg/server/server.h"

namespace pgdba::agent {

pg::Settings pg_settings(const conf::AgentSettings& settings);

}  // namespace pgdba::agent
