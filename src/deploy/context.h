// What every operation gets: progress reporting, the registry, one loop for its requests. One command runs per process.
#pragma once

#include <functional>

#include "client/registry.h"
#include "client/target.h"
#include "deploy/options.h"
#include "deploy/progress.h"
#include "net/loop.h"

namespace pgdba::deploy {

using client::Registered;
using client::Rest;
using client::Target;
using wire::MemberSight;
using wire::Sight;

// The cluster that the following messages are about.
struct Selection {
  TargetOptions target;
  bool needs_name = false;     // another cluster is known on this machine
  bool needs_cluster = false;  // this server also belongs to another cluster
};

struct Context {
  Progress& progress;
  client::Registry registry;
  net::Loop loop;
  std::function<void(const Selection&)> on_select = [](const Selection&) {};
};

}  // namespace pgdba::deploy
