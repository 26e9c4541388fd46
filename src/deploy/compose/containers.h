// What the commands share that work on a compose project: what to do when `docker` fails.
#pragma once

#include <string>

#include "base/outcome.h"
#include "deploy/compose/compose.h"

namespace pgdba::deploy {

// With the command that helps, where what Docker said is known.
Failure docker_failure(const Error& error, std::string next = {});
// Runs it; progress goes to `on_lines`, or nowhere.
Outcome<void> run_compose(const DockerCall& call);

}  // namespace pgdba::deploy
