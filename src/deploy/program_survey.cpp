#include "deploy/program_survey.h"

#include "deploy/deployment.h"

namespace pgdba::deploy {

const ProgramSurvey::Entry* ProgramSurvey::find(const std::string& host, const std::string& program) const {
  for (const Entry& entry : entries) {
    if (entry.state.host == host && entry.state.program == program) return &entry;
  }
  return nullptr;
}

std::vector<wire::ProgramState> ProgramSurvey::states() const {
  std::vector<wire::ProgramState> out;
  for (const Entry& entry : entries) out.push_back(entry.state);
  return out;
}

void survey_members(Rest& rest, const Sight& status, Duration timeout, ProgramSurvey& survey) {
  std::vector<std::string> names;
  std::vector<client::Call> calls;
  for (const MemberSight& member : status.members) {
    if (!member.status) survey.unchecked.emplace(member.name, "its agent is not reachable");
    if (!member.status || !member.status->pgdba) continue;
    names.push_back(member.name);
    calls.push_back({.url = member.endpoint + wire::kProgramsPath});
  }
  if (calls.empty()) return;
  const auto responses = rest.calls(calls, timeout);
  for (size_t i = 0; i < names.size(); ++i) {
    const auto states =
        responses[i].and_then([](const net::Response& each) { return wire::parse_programs(each.body); });
    if (!states) {
      survey.unchecked.emplace(names[i], states.error().text);
      continue;
    }
    for (const wire::ProgramState& state : *states) {
      if (state.host == names[i] && survey.find(state.host, state.program) == nullptr)
        survey.entries.push_back({state});
    }
  }
}

ProgramSurvey survey_programs(const Deployment& deployment, Rest& rest, const Sight& status, Duration timeout) {
  ProgramSurvey survey = deployment.survey_services(rest.loop(), status, timeout);
  survey_members(rest, status, timeout, survey);
  return survey;
}

}  // namespace pgdba::deploy
