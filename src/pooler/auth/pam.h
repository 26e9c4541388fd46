// Whether a user's password is right by the system's PAM, whose rules for us are in /etc/pam.d/pgbouncer: the name that
// PgBouncer gives, so that its file goes on working.
//
// libpam is loaded with the first question, so neither building nor running needs it otherwise. Slow: seconds, by the
// rules. May be called by several threads at once.
#pragma once

#include <string>

#include "base/error.h"
#include "base/secret.h"

namespace pgdba::pooler {

struct PamQuestion {
  std::string user;
  Secret password;
  std::string from;  // the client's address
};

// The error says why not; it is for the log.
Result<void> ask_pam(const PamQuestion& question);

}  // namespace pgdba::pooler
