// Removes a client's custom parameter that a library rejects.
//
// PostgreSQL accepts any value for a name with a dot until a library claims its prefix, and then discards an invalid
// one with a warning. A client can move to a server on which that library is already loaded, where SET fails instead.
// Invariant: the client loses only that parameter, and receives a warning.
#pragma once

#include <string>
#include <string_view>

#include "pool/connection/conn.h"

namespace pgdba::pool {

// For the error of a query that applied the session's settings, which can then be repeated. Returns the NoticeResponse
// for the client. Empty: the error has another cause, and the session is unchanged.
[[nodiscard]] std::string drop_rejected_placeholder(Frontend& client, std::string_view sqlstate,
                                                    std::string_view message);

// The same for a login check. A preloaded library also makes a direct login fail, so this applies only to an unknown
// name, and only on a server that other clients have used.
[[nodiscard]] std::string drop_startup_placeholder(Frontend& client, std::string_view sqlstate,
                                                   std::string_view message);

}  // namespace pgdba::pool
