// Serves the upgraded primary's files to the standbys, which authenticate with the token in the upgrade record.
// The request is a list of {"path", "offset", "length"}; the response is the concatenation of those ranges.
#pragma once

#include "model/upgrade.h"
#include "net/http.h"
#include "net/loop.h"
#include "pg/layout.h"

namespace pgdba::agent {

Task<net::Response> answer_upgrade_files(net::Loop& loop, const net::Request& request, const model::Upgrade* record,
                                         const pg::Layout& layout);

}  // namespace pgdba::agent
