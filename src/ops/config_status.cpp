#include "ops/config_status.h"

#include <fmt/format.h>

#include <algorithm>

#include "wire/access_settings.h"

namespace pgdba::ops {

std::vector<std::string> ConfigStatus::poolers_behind() const {
  const int64_t stored = status.integer("config_revision", INT64_MAX);
  std::vector<std::string> out;
  for (const auto& [name, revision] : status["poolers"].entries()) {
    if (revision.as_integer().value_or(stored) < stored) out.push_back("pooler " + name);
  }
  return out;
}

std::string ConfigStatus::absent_poolers(const Deployment& deployment) const {
  const size_t registered = status["poolers"].entries().size();
  const size_t known = std::max<size_t>(deployment.pooler_count(), status.boolean("generated") ? 1 : 0);
  if (registered >= known) return "";
  return fmt::format("{} of {} poolers {} not running", known - registered, known,
                     known - registered == 1 ? "is" : "are");
}

Outcome<ConfigStatus> query_config_status(ClusterAction& action, const Sight& cluster) {
  ConfigStatus out;
  for (const MemberSight& member : cluster.members) {
    if (!member.status) continue;
    if (!member.status->pgdba) {
      out.patroni.push_back(member.name);
      continue;
    }
    const auto response = action.send(member.endpoint, "POST", std::string(wire::kAccessStatus), "", 5s);
    if (!response) return std::unexpected(response.error());
    if (response->status != 200) return give_up(Exit::refused, client::message_of(*response), action.status_command());
    wire::JsonValue status = wire::parse_json_value(response->body).value_or(wire::JsonValue());
    if (status["bootstrap"].is_null()) out.outdated.push_back(member.name);
    if (out.status["poolers"].is_null() || !out.status.boolean("generated")) out.status = std::move(status);
  }
  return out;
}

}  // namespace pgdba::ops
