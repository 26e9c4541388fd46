// The types of lower layers that all operations use.
#pragma once

#include "deploy/deployment.h"
#include "deploy/wait.h"

namespace pgdba::ops {

using client::Rest;
using client::Target;
using deploy::Context;
using deploy::Deployment;
using deploy::Progress;
using deploy::Wait;
using wire::MemberSight;
using wire::Sight;

}  // namespace pgdba::ops
