// Output about programs that were replaced on disk, for `status` and `cluster restart`.
#pragma once

#include "cli/commands.h"
#include "deploy/program_survey.h"
#include "ops/operations.h"

namespace pgdba::cli {

// `flag` selects the cluster in the suggested command.
std::string updates_text(const deploy::ProgramSurvey& survey, const std::string& flag);
wire::JsonValue updates_json(const deploy::ProgramSurvey& survey);

Done run_restart(CommandContext& context, const ops::MembersOptions& options);

}  // namespace pgdba::cli
