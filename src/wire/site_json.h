// The section `pgdba_site` of the dynamic configuration, and the reports that two sites exchange.
#pragma once

#include "model/site.h"
#include "wire/json_value.h"

namespace pgdba::wire {

inline constexpr const char* kSiteKey = "pgdba_site";
// GET returns a report, which `?confirm` checks against etcd. POST takes steps of a promotion or demotion.
inline constexpr const char* kSitePath = "/pgdba/site";
// The slot and application_name of the other site. No server name maps to a leading underscore (W9b).
inline constexpr const char* kSiteSlot = "_pgdba_site";

std::optional<model::SiteConfig> site_config_of(const JsonValue& config);  // nullopt: not linked
// Patches of the dynamic configuration. They include `standby_cluster` and the slot.
JsonValue site_patch(const model::SiteConfig& site);
JsonValue unlink_patch();

// Why an operator's change to the configuration of a linked site is unsafe; empty if it is not.
std::string site_change_problem(std::string_view before, std::string_view after);

const char* site_role_name(const model::SiteState& state);
JsonValue site_address_json(const model::SiteAddress& address);
model::SiteAddress site_address_of(const JsonValue& value);
std::string format_site_report(const model::SiteReport& report);
Result<model::SiteReport> parse_site_report(std::string_view text);

}  // namespace pgdba::wire
