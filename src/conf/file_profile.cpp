#include "conf/file_profile.h"

namespace pgdba::conf {

FileProfile file_profile(std::string_view text, std::string_view deployment) {
  const std::string_view comment = text.starts_with("# ") || text.starts_with("; ") ? text.substr(2) : "";
  if (deployment == "compose" || comment.starts_with("Written at each start of the container")) {
    return {.generated = true,
            .remote_commands = true,
            .member_network = "samenet",
            .secrets_dir = "secrets",
            .inventory = "",
            .password_advice = "set {variable} in .env{note}, then docker compose up -d --wait"};
  }
  if (comment.starts_with("Written by `pgdba up`")) {
    return {.generated = true,
            .member_network = "127.0.0.1/32",
            .secrets_dir = "../secrets",
            .inventory = "../cluster.json",
            .password_advice = "pgdba cluster set-password {role} --name {cluster}"};
  }
  if (comment.starts_with("Written by `pgdba node`")) {
    return {.generated = true,
            .tls = true,
            .server_list = true,
            .member_network = "all",
            .secrets_dir = "secrets",
            .inventory = "node.json",
            .password_advice = "on each of these servers, sudo pgdba cluster set-password {role} --name {cluster}"};
  }
  return {};
}

}  // namespace pgdba::conf
