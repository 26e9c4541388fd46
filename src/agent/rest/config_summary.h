// The body of GET /pgdba/config/summary, which keeps `pgdba status` complete for a user without the password.
#pragma once

#include <string>
#include <string_view>

namespace pgdba::agent::rest {

// A configuration for which the checks of `status` give the same result. Of the operator's text, it has only the
// names of unknown settings, and invalid values of the parameters that pgdba manages.
std::string config_summary(std::string_view config_json);

}  // namespace pgdba::agent::rest
