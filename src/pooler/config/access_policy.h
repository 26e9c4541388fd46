// The cluster's access rules (conf/access_rules.h). A pooler with a generated ini file checks them before it
// authenticates a client; they never replace the authentication.
#pragma once

#include <string_view>

#include "conf/access_rules.h"
#include "wire/access_settings.h"

namespace pgdba::pooler {

struct AccessPolicy {
  explicit AccessPolicy(std::string_view config_json)
      : settings(wire::parse_access_settings(config_json)), rules(conf::parse_access_rules(settings.pg_hba)) {}

  wire::AccessSettings settings;
  conf::AccessRules rules;
};

}  // namespace pgdba::pooler
