#include "pg/config/ident.h"

#include <fmt/format.h>

#include <set>

#include "base/text.h"
#include "net/pq.h"

namespace pgdba::pg {

std::string with_agent_map(std::string_view text, const std::string& os_user, const std::string& superuser) {
  // Each line is marked, so that lines that an operator adds between them are kept.
  constexpr std::string_view kMark = " # written by pgdba";
  if (text.ends_with('\n')) text.remove_suffix(1);
  std::string out;
  for (const std::string& line : split(text, '\n')) {
    if (!line.ends_with(kMark)) out += line + "\n";
  }
  if (os_user.empty()) return out;
  const auto add = [&](std::string_view user, std::string_view role) {
    out += fmt::format("{} {} {}{}\n", kIdentMap, net::quote_identifier(user), net::quote_identifier(role), kMark);
  };
  // The superuser's own name is what peer authentication accepts without a map.
  for (const std::string& user : std::set<std::string>{os_user, "root", superuser}) add(user, superuser);
  for (const std::string& user : std::set<std::string>{os_user, "root"}) add(user, kAgentRole);
  return out;
}

}  // namespace pgdba::pg
