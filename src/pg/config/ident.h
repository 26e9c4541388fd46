// The user name map in pg_ident.conf that lets the agent log in by peer authentication.
#pragma once

#include <string>
#include <string_view>

namespace pgdba::pg {

inline constexpr const char* kIdentMap = "pgdba";
// A superuser without a password. It exists only where the superuser's own rule has to keep its password (hba.h).
inline constexpr const char* kAgentRole = "pgdba_agent";

// `text` with exactly one block that maps `os_user` and root to the superuser and to kAgentRole. Root can become
// `os_user` anyway. If `os_user` is empty, the result has no such block. All other lines are kept.
std::string with_agent_map(std::string_view text, const std::string& os_user, const std::string& superuser);

}  // namespace pgdba::pg
