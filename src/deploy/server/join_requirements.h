// The keeper's response to POST /requirements (join.h).
#pragma once

#include "deploy/server/node_file.h"
#include "net/http_server.h"

namespace pgdba::node {

// Validates the token without consuming it, and changes nothing.
Task<net::Response> answer_requirements(net::Loop& loop, NodeFile node, std::string body, std::string peer_address);

}  // namespace pgdba::node
