// Asks the postgres program which parameters it accepts. One that it refuses would prevent a start, or the reload of
// all others.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "net/loop.h"
#include "pg/server/install.h"

namespace pgdba::pg {

struct CheckedParameters {
  std::map<std::string, std::string> good;
  std::vector<std::string> warnings;           // one for each parameter that was left out
  std::map<std::string, std::string> names{};  // by warning, for the parameters that PostgreSQL has rejected
};

// Runs postgres once if all parameters are valid. `directory` is any that exists.
Task<Result<CheckedParameters>> check_parameters(net::Loop& loop, const Install& install, std::string directory,
                                                 std::map<std::string, std::string> parameters, BootTime deadline);

}  // namespace pgdba::pg
