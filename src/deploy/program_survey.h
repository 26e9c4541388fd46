// The programs of a cluster, compared with the executables on disk.
#pragma once

#include <map>

#include "deploy/context.h"
#include "wire/program_state.h"
#include "wire/sight.h"

namespace pgdba::deploy {

class Deployment;

struct ProgramSurvey {
  struct Entry {
    wire::ProgramState state;
    // Starts the restart; the caller verifies the result. Not set for programs that only the agent reported.
    std::function<Result<void>()> restart{};
  };
  std::vector<Entry> entries;
  std::map<std::string, std::string> unchecked;  // the reason, by host

  [[nodiscard]] const Entry* find(const std::string& host, const std::string& program) const;
  [[nodiscard]] std::vector<wire::ProgramState> states() const;
};

// Adds what the responding agents report, unless the survey already has it.
void survey_members(Rest& rest, const Sight& status, Duration timeout, ProgramSurvey& survey);
ProgramSurvey survey_programs(const Deployment& deployment, Rest& rest, const Sight& status, Duration timeout);

}  // namespace pgdba::deploy
