#include "wire/access_settings.h"

#include "wire/json_value.h"

namespace pgdba::wire {

AccessSettings parse_access_settings(std::string_view config_json) {
  const JsonValue config = parse_json_value(config_json).value_or(JsonValue());
  const JsonValue& section = config[kAccessKey];
  AccessSettings out;
  if (const JsonValue& rules = config["postgresql"]["pg_hba"]; section.boolean("pg_hba") && !rules.is_null()) {
    // A value of the wrong type becomes an invalid rule; ignoring it would lift the restrictions.
    for (const JsonValue& line : rules.as_list() != nullptr ? *rules.as_list() : JsonValue::List(1, rules))
      out.pg_hba.push_back(line.as_text() != nullptr ? *line.as_text() : format_json_value(line, JsonStyle::compact));
    if (out.pg_hba.empty())
      out.problem = "postgresql.pg_hba: an empty list would not reject clients; use a reject rule, or null";
  }
  out.owns_pg_ident = section.boolean("pg_ident");
  out.config_login = section.boolean("config_login");
  if (const auto* entries = section.as_object()) {
    for (const auto& [name, value] : *entries) {
      if (name == "require_tls" || value.is_null()) continue;
      if (!value.as_boolean()) out.problem = "pgdba_access." + name + ": expected true or false";
      if (name != "pg_hba" && name != "pg_ident" && name != "config_login")
        out.problem = "pgdba_access." + name + ": unknown setting";
    }
  } else if (!section.is_null()) {
    out.problem = "pgdba_access: expected a map";
  }
  const std::string tls = section.text("require_tls");
  if (section["require_tls"].is_null() || tls == "none") return out;
  out.require_tls = tls == "all" ? RequireTls::all : RequireTls::superuser;
  if (tls != "all" && tls != "superuser") out.problem = "pgdba_access.require_tls: expected none, superuser or all";
  return out;
}

}  // namespace pgdba::wire
