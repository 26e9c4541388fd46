// Whether a running program is the one on disk, as agents and keepers report it.
#pragma once

#include <string>
#include <vector>

#include "wire/json_value.h"

namespace pgdba::wire {

// GET lists the programs. POST with {"program": NAME} restarts one of pgdba's services.
inline constexpr const char* kProgramsPath = "/pgdba/programs";

struct ProgramState {
  std::string host;     // a member or server; empty for the pooler and the supervisor of `pgdba up`
  std::string program;  // postgres, agent, pooler, keeper or supervisor
  bool outdated = false;
  std::string running_version{}, installed_version{};  // of PostgreSQL
  std::string problem{};                               // why the installed program cannot be used
  std::vector<int64_t> draining{};                     // replaced pooler processes that still have clients
  [[nodiscard]] std::string label() const;             // "the agent on db1"
};

JsonValue programs_json(const std::vector<ProgramState>& programs);
std::string format_programs(const std::vector<ProgramState>& programs);
Result<std::vector<ProgramState>> parse_programs(std::string_view text);

}  // namespace pgdba::wire
