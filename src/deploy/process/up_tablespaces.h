// Private to `up`: gives each node its own tablespace directories, if an earlier version let the nodes share them.
#pragma once

#include "base/outcome.h"
#include "deploy/process/machine.h"
#include "deploy/progress.h"

namespace pgdba::deploy {

// Before anything is started. While a node runs only a warning: what it takes is `down` and `up`.
Outcome<void> part_tablespaces(const Progress& progress, const Machine& machine);

}  // namespace pgdba::deploy
