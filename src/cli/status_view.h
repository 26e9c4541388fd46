// A Sight, and for a cluster of this machine its processes, as JSON (schema_version 1, kept stable), YAML, tsv and
// table.
#pragma once

#include <string>
#include <vector>

#include "cli/terminal.h"
#include "client/observe.h"
#include "deploy/deployment.h"
#include "wire/json_value.h"

namespace pgdba::cli {

wire::JsonValue status_json(const Deployment& deployment, const deploy::FullSight& full, BootTime now);
Table status_table(const Sight& sight);
Table status_rows(const Sight& sight);  // for tsv: the fields of the JSON, plain numbers
std::string status_text(const Terminal& terminal, const Deployment& deployment, const deploy::FullSight& full, BootTime now);
void print_status(const Terminal& terminal, const Deployment& deployment, const deploy::FullSight& full, BootTime now);

// Prints the status, how to connect and which commands to try next.
deploy::OnReady ready_printer(const CommandContext& context);

}  // namespace pgdba::cli
