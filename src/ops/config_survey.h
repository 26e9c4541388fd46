// Reads the resources and the configured settings of each member through its PostgreSQL server. Changes nothing.
#pragma once

#include <map>

#include "deploy/config/resources.h"
#include "ops/action.h"

namespace pgdba::ops {

struct ConfiguredSetting {
  std::string value;   // in effect after the next restart
  std::string source;  // "default", "main" (the generated postgresql.conf), "included" or "alter_system"
  bool needs_restart = false;
  bool is_rejected = false;  // known only for a setting that needs no restart
};

struct MemberSurvey {
  deploy::ConnectionInfo connection;
  std::string problem;          // if set, the fields below are incomplete
  deploy::Resources resources;  // its share, if members run on one machine
  std::map<std::string, ConfiguredSetting> settings;
  bool has_statements_library = false, has_statements_extension = false;

  [[nodiscard]] ConfiguredSetting setting(const std::string& name) const {
    return settings.contains(name) ? settings.at(name) : ConfiguredSetting{"", "default"};
  }
};

std::vector<MemberSurvey> survey_members(ClusterAction& action);

}  // namespace pgdba::ops
