#include "wire/program_state.h"

namespace pgdba::wire {

std::string ProgramState::label() const {
  return (program == "postgres" ? "PostgreSQL" : "the " + program) + (host.empty() ? "" : " on " + host);
}

JsonValue programs_json(const std::vector<ProgramState>& programs) {
  const auto nullable = [](const std::string& text) { return text.empty() ? JsonValue() : JsonValue(text); };
  JsonValue out = JsonValue::list();
  for (const ProgramState& state : programs) {
    JsonValue entry, draining = JsonValue::list();
    for (const int64_t pid : state.draining) draining.add(pid);
    entry.set("host", nullable(state.host)).set("program", state.program).set("outdated", state.outdated);
    entry.set("running_version", nullable(state.running_version));
    entry.set("installed_version", nullable(state.installed_version));
    entry.set("problem", nullable(state.problem)).set("manual_restart", nullptr);  // a released field
    out.add(entry.set("draining_pids", std::move(draining)));
  }
  return out;
}

std::string format_programs(const std::vector<ProgramState>& programs) {
  return format_json_value(JsonValue().set("programs", programs_json(programs)), JsonStyle::compact);
}

Result<std::vector<ProgramState>> parse_programs(std::string_view text) {
  const JsonValue body = parse_json_value(text).value_or(JsonValue());
  const auto* list = body["programs"].as_list();
  if (list == nullptr) return fail(Errc::invalid, body.text("message", "invalid response"));
  std::vector<ProgramState> out;
  for (const JsonValue& entry : *list) {
    out.push_back({entry.text("host"), entry.text("program"), entry.boolean("outdated"), entry.text("running_version"),
                   entry.text("installed_version"), entry.text("problem")});
    if (const auto* pids = entry["draining_pids"].as_list()) {
      for (const JsonValue& pid : *pids) out.back().draining.push_back(pid.as_integer().value_or(0));
    }
  }
  return out;
}

}  // namespace pgdba::wire
