// What every operation gets: progress reporting, the registry, one loop for its requests. One command runs per process.
#pragma once

#include "client/registry.h"
#include "client/target.h"
#include "deploy/progress.h"
#include "net/loop.h"

namespace pgdba::deploy {

using client::Registered;
using client::Rest;
using client::Target;
using wire::MemberSight;
using wire::Sight;

struct Context {
  Progress& progress;
  client::Registry registry;
  net::Loop loop;
};

}  // namespace pgdba::deploy
