#pragma once

#include <string_view>

namespace pgdba::deploy {

// Prints "patroni.yml" or "pooler.ini" for the environment that deployments/docker/entrypoint.sh has validated.
// Neither file contains a password. Returns the exit code.
int container_config_main(std::string_view file);

}  // namespace pgdba::deploy
