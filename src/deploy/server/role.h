// What a host runs for its cluster.
#pragma once

#include <optional>
#include <string_view>

namespace pgdba::deploy {

enum class Role {
  data,     // PostgreSQL, the agent, a pooler, and etcd on the first five servers
  witness,  // etcd
  pooler,   // a pooler that follows the cluster through the agents
  site,     // only of a token, which creates a second site; parse_role() rejects it, so no host can join with it
};

inline const char* role_name(Role role) {
  if (role == Role::data) return "data";
  if (role == Role::site) return "site";
  return role == Role::witness ? "witness" : "pooler";
}

inline std::optional<Role> parse_role(std::string_view name) {
  for (const Role role : {Role::data, Role::witness, Role::pooler}) {
    if (name == role_name(role)) return role;
  }
  return std::nullopt;
}

}  // namespace pgdba::deploy
