// The keeper's route for listing and restarting the services of its host. A restart requires a client certificate.
#pragma once

#include "deploy/server/node_file.h"
#include "net/http_server.h"
#include "wire/program_state.h"

namespace pgdba::deploy {

void enable_keeper_restart();
Task<net::Response> answer_programs(net::Loop& loop, NodeFile node, const net::Request& request,
                                    const net::PeerAddress& peer);
// The keeper of a pooler host has no other route, and serves this one on a separate thread.
void start_programs_listener(const NodeFile& node);

}  // namespace pgdba::deploy
