// What every operation gets: progress reporting, the registry, one loop for its requests. One command runs per process.
#pragma once

#include "cli/progress.h"
#include "cli/registry.h"
#include "net/loop.h"

namespace pgdba::cli {

struct Context {
  Progress& progress;
  Registry registry;
  net::Loop loop;
};

}  // namespace pgdba::cli
