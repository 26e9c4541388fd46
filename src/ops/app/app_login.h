// Verifies that an application can use a new password.
#pragma once

#include "ops/app/app.h"

namespace pgdba::ops {

// Logs in and runs a query through the first pooler that works, or on the primary if there are no poolers.
// Then logs in with the URL that is printed.
Outcome<void> verify_app_login(Context& context, const std::vector<net::PgTarget>& poolers,
                               const net::PgTarget& primary, const AppOptions& options, const AppLogin& login);

}  // namespace pgdba::ops
