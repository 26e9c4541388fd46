// Who may change something: the checks in Patroni's order, with its codes and texts.
#pragma once

#include <optional>

#include "conf/agent_settings.h"
#include "model/cluster.h"
#include "net/http.h"
#include "net/http_server.h"

namespace pgdba::agent::rest {

// nullopt: allowed. Before them, pages of other sites are refused, which only browsers can ask for.
// `members`: allowlist_include_members admits their API addresses; may be nullptr.
std::optional<net::Response> refuse(const net::Request& request, const net::PeerAddress& peer, const conf::RestapiSettings& settings,
                                    const model::ClusterView* members);

// "10.0.0.0/8", "::1", "127.0.0.1"; a host name admits nobody here (names would have to be resolved while a client
// waits).
bool address_matches(std::string_view rule, std::string_view ip);

}  // namespace pgdba::agent::rest
