// The certificate that a PostgreSQL server or a pooler presents to a new client. No login is attempted.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "base/error.h"
#include "net/loop.h"
#include "net/tls.h"

namespace pgdba::net {

// PEM text. `tls` verifies the certificate for `host`.
Task<Result<std::string>> fetch_postgres_certificate(Loop& loop, std::string host, uint16_t port,
                                                     std::shared_ptr<TlsContext> tls, BootTime deadline);

}  // namespace pgdba::net
