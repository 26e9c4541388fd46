#include "deploy/initial_config.h"

#include "deploy/config/generator.h"
#include "deploy/config/tuning.h"
#include "deploy/server/setup/texts.h"
#include "wire/access_settings.h"

namespace pgdba::deploy {

wire::JsonValue initial_config_like(const wire::JsonValue& agent_status) {
  if (!agent_status.boolean("server_list")) return agent_status["bootstrap"];
  // Only the first server has a bootstrap section, which also describes its hardware and any adopted data.
  std::vector<ProposedSetting> settings = propose_settings(Resources(), kMaxConnections);
  settings.append_range(propose_statement_statistics(""));
  NodeFile node;
  node.tuning = tuning_patch(settings);
  wire::JsonValue config = initial_dynamic_config(bootstrap_config(node)), access = config[wire::kAccessKey];
  return config.set(wire::kAccessKey, access.set("require_tls", "all"));
}

}  // namespace pgdba::deploy
