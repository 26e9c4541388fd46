// Files in which the caller supplies passwords. They are read with the caller's privileges.
#pragma once

#include <map>
#include <string>

#include "base/outcome.h"
#include "base/secret.h"

namespace pgdba::ops {

// The file has one line.
Outcome<Secret> read_password_file(const std::string& path);
// Each line is ROLE:PASSWORD. The password can contain colons.
Outcome<std::map<std::string, Secret>> read_role_passwords(const std::string& path);

}  // namespace pgdba::ops
