// A copy of a server, such as a cloned virtual machine. It has the name and credentials of the original, but not its
// address.
//
// Invariant: a machine without the configured address runs no service that could act for that server, and changes the
// server's membership only if the original does not respond and is not registered in etcd.
#pragma once

#include <string>

#include "deploy/context.h"
#include "deploy/server/node_file.h"

namespace pgdba::deploy {

// The address at which the original responds with a certificate of this cluster. Empty if there is none.
std::string find_original(net::Loop& loop, const NodeFile& node);
// Fails if the original responds, with the commands that apply to a copy.
Outcome<void> refuse_copy(net::Loop& loop, const NodeFile& node);
// Call it after stopping the local agent. Fails if an agent keeps this server's member key alive, as the original does
// when only this machine cannot reach it.
Outcome<void> refuse_registered_copy(Context& context, const NodeFile& node, Duration timeout);

}  // namespace pgdba::deploy
