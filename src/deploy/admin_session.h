// A blocking superuser session for commands that create roles and grant privileges.
#pragma once

#include <optional>

#include "net/pq.h"

namespace pgdba::deploy {

// Keeps password verifiers out of logs and statistics, and overrides the settings of a database's owner.
net::PgTarget with_admin_settings(net::PgTarget target);

class AdminSession {
 public:
  AdminSession(net::Loop& loop, Duration timeout) : loop_(loop), timeout_(timeout), connection_(loop) {}

  Result<void> connect(net::PgTarget target);
  Result<net::Rows> query(std::string sql);  // several statements run in one transaction
  Result<void> execute(std::string sql);

 private:
  net::Loop& loop_;
  Duration timeout_;  // of each call
  net::PgConnection connection_;
  std::optional<Error> connection_error_;  // why the connection was lost; later queries report it too
};

}  // namespace pgdba::deploy
