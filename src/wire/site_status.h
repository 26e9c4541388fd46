// The object `pgdba.site` of GET /patroni, as commands use it.
#pragma once

#include "wire/json_value.h"
#include "wire/sight.h"

namespace pgdba::wire {

JsonValue site_status_of(const Sight& status);  // preferably the leader's; null if there is no second site
std::string site_status_line(const JsonValue& site);

}  // namespace pgdba::wire
