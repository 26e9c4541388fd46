// The section pgdba_access of the dynamic configuration. Only generated configuration files are subject to it.
//
// Each setting is off while it is absent, so that updating pgdba does not change who can connect.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace pgdba::wire {

inline constexpr std::string_view kAccessKey = "pgdba_access";
// POST returns `generated`, `has_tls`, `has_password`, `container`, `server_list`, the member's bootstrap.dcs as
// `bootstrap`, the stored `config_revision`, in `poolers` the revision that each applies, and in `pooler_settings` the
// report of each (wire/pooler_section.h).
inline constexpr std::string_view kAccessStatus = "/pgdba/config/access";

// GET needs no login. It returns the parts of the configuration that `pgdba status` evaluates.
inline constexpr std::string_view kConfigSummary = "/pgdba/config/summary";

enum class RequireTls { none, superuser, all };

struct AccessSettings {
  std::vector<std::string> pg_hba;  // postgresql.pg_hba if it is enabled; empty: the generated rules apply
  bool owns_pg_ident = false;       // pg_ident.conf is rewritten even if postgresql.pg_ident is empty
  bool config_login = false;        // GET /config requires the password of the REST API
  RequireTls require_tls = RequireTls::none;
  std::string problem;  // an invalid value in the section, or an empty list of rules
  bool operator==(const AccessSettings&) const = default;
};
AccessSettings parse_access_settings(std::string_view config_json);

}  // namespace pgdba::wire
