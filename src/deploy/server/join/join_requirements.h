// The keeper's response to POST /requirements (join.h).
#pragma once

#include "deploy/server/join/join.h"
#include "net/http_server.h"

namespace pgdba::deploy {

// Does not count as a use of the token.
Result<void> validate_token(const NodeFile& node, const JoinRequest& request, WallTime now);
Result<void> consume_token(const NodeFile& node, const JoinRequest& request, WallTime now);

// The caller has validated the token.
Task<Result<Requirements>> requirements_for(net::Loop& loop, const NodeFile& node, const JoinRequest& request);

// Validates the token without consuming it, and changes nothing.
Task<net::Response> answer_requirements(net::Loop& loop, NodeFile node, std::string body, std::string peer_address);

}  // namespace pgdba::deploy
