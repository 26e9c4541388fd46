// The keeper's response to POST /site, with which the first server of a second site presents its token.
//
// The request is a JoinRequest. Without `site` (the new site's address and CA), the response is the Requirements and
// nothing changes. With it, the sites are linked, and the response has the new site's `config` and `passwords`.
//
// Invariant: a standby token obtains no certificate, no key and no REST password, and is valid for no other request.
#pragma once

#include "deploy/server/node_file.h"
#include "net/http_server.h"

namespace pgdba::deploy {

inline constexpr const char* kSiteOfferPath = "/site";

// The dynamic configuration, if this cluster can have a second site. It may already have the link `link`.
Task<Result<wire::JsonValue>> linkable_config(net::Loop& loop, NodeFile node, std::string link);
Task<net::Response> answer_second_site(net::Loop& loop, NodeFile node, std::string body, std::string peer_address);

// A value of max_slot_wal_keep_size for the disk of `directory`, as a patch. A size that the operator chose is kept.
wire::JsonValue slot_limit_patch(const wire::JsonValue& config, const std::string& directory);
wire::JsonValue patched_config(const wire::JsonValue& config, const wire::JsonValue& patch);

}  // namespace pgdba::deploy
