// Translates the configured bootstrap method and replica methods into commands with Patroni's arguments.
#pragma once

#include <optional>
#include <vector>

#include "agent/rest/node.h"
#include "ha/action.h"
#include "pg/actions.h"

namespace pgdba::agent {

std::optional<pg::BootstrapMethod> bootstrap_method(const conf::AgentSettings& settings);

// The configured methods that apply to this action.
pg::ClonePlan configured_clone_plan(const rest::Node& node, const pg::Server& server, const ha::Clone& action);

bool has_no_leader_method(const conf::PostgresqlSettings& settings);

}  // namespace pgdba::agent
