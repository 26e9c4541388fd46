// auth_file: "name" "secret" on each line.
//
// Invariant: any bytes give a list; lines that cannot be read are left out and named, without what is in them. As in
// PgBouncer: "" inside quotes is one quote, what follows the secret is ignored, a line that begins with ';' is a
// comment, the last line for a name counts. Unlike there, one broken line does not hide those after it.
#pragma once

#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "base/secret.h"

namespace pgdba::conf {

constexpr size_t kMaxSecret = 65535;  // tokens of clouds serve as passwords

struct Userlist {
  std::map<std::string, Secret, std::less<>> users;  // the secrets as written
  std::vector<std::string> errors;                   // "broken auth file (FILE:LINE): …"
  [[nodiscard]] const Secret* find(std::string_view name) const;
};
Userlist parse_userlist(const std::string& path, std::string_view text);

}  // namespace pgdba::conf
