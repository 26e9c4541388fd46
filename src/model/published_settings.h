// The parameters through which an agent tells poolers, and itself, about its PostgreSQL server.
//
// A default of a role or database hides a custom parameter of the configuration file. Each one is therefore written a
// second time under a name that is longer than an identifier, which ALTER ROLE and ALTER DATABASE cannot spell.
#pragma once

#include <string>
#include <string_view>

namespace pgdba::model {

inline std::string protected_name(std::string_view name) {
  return std::string(name) + "_as_written_by_the_agent_which_no_role_or_database_can_override";
}

// An SQL expression for pgdba.term, pgdba.ha_config, pgdba.starts or pgdba.standby_slots.
inline std::string published_setting(std::string_view name) {
  return "pg_catalog.current_setting('" + protected_name(name) + "',true)";
}

}  // namespace pgdba::model
