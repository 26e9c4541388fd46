// Fits PostgreSQL's settings to the server that creates a cluster, and to each smaller server that joins it.
#pragma once

#include "deploy/config/tuning.h"
#include "deploy/context.h"
#include "deploy/server/join/join.h"

namespace pgdba::deploy {

// The value of NodeFile::tuning for a new database.
wire::JsonValue initial_tuning(const Progress& progress, const NodeFile& node);
// Creates the extension if the initial settings preload it. A failure is only a warning.
void create_statements_extension(Context& context, const NodeFile& node);

// Returns the computed settings that must be lowered for this server. Refuses if PostgreSQL could not run here even
// then.
Outcome<std::vector<ProposedSetting>> plan_downsizing(const Progress& progress, const NodeFile& node,
                                                      const Requirements& required);
// Stores them through the agent at `address`. Call it as the cluster's user, before PostgreSQL first starts here.
Outcome<void> apply_downsizing(Context& context, const NodeFile& node, const std::string& address,
                               const std::vector<ProposedSetting>& lowered, BootTime deadline);

}  // namespace pgdba::deploy
