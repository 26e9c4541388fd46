#include "ops/config_check.h"

#include <fmt/format.h>

#include <map>

#include "base/text.h"

namespace pgdba::ops {

namespace {

constexpr Duration kValidationTimeout = 25s;

using MembersByMessage = std::map<std::string, std::vector<std::string>>;

std::vector<std::string> with_member_names(const MembersByMessage& messages) {
  std::vector<std::string> lines;
  for (const auto& [message, members] : messages) lines.push_back(fmt::format("{}: {}", join(members, ", "), message));
  return lines;
}

void collect_messages(const wire::JsonValue& list, const std::string& member, MembersByMessage& messages) {
  if (list.as_list() == nullptr) return;
  for (const wire::JsonValue& message : *list.as_list()) {
    if (message.as_text() != nullptr) messages[*message.as_text()].push_back(member);
  }
}

}  // namespace

ConfigVerdict check_config(ClusterAction& action, const std::vector<std::string>& members, const std::string& config) {
  MembersByMessage errors, warnings;
  const auto skipped = [&](const std::string& member, const std::string& reason) {
    warnings["the settings were not validated: " + reason].push_back(member);
  };
  std::vector<std::string> asked;
  std::vector<client::Call> calls;
  for (const std::string& name : members) {
    const MemberSight* member = action.before.find(name);
    if (member == nullptr || !member->status) {
      skipped(name, "the agent is not reachable");
    } else if (member->kept_back()) {
      skipped(name, "it is kept on the old major version");
    } else if (!member->status->pgdba) {
      skipped(name, "Patroni does not support this");
    } else {
      asked.push_back(name);
      calls.push_back({.url = member->endpoint + std::string(wire::kConfigCheck), .method = "POST", .body = config});
    }
  }
  const auto responses = action.rest.calls(calls, kValidationTimeout);
  for (size_t i = 0; i < asked.size(); ++i) {
    const auto& response = responses[i];
    const auto report = wire::parse_json_value(response ? response->body : "").value_or(wire::JsonValue());
    if (!response) {
      skipped(asked[i], response.error().text);
    } else if (response->status != 200 || report["errors"].as_list() == nullptr) {
      skipped(asked[i], client::message_of(*response));
    } else {
      collect_messages(report["errors"], asked[i], errors);
      collect_messages(report["warnings"], asked[i], warnings);
    }
  }
  return {with_member_names(errors), with_member_names(warnings)};
}

}  // namespace pgdba::ops
