#include "deploy/admin_session.h"

#include "base/postgres_versions.h"
#include "pg/conninfo.h"

namespace pgdba::deploy {

net::PgTarget with_admin_settings(net::PgTarget target) {
  target.application_name = "pgdba_admin";
  target.settings = pg::unlimited_session_settings(kOldestMajor);
  target.settings.insert(target.settings.end(), {{"search_path", "pg_catalog,pg_temp"},
                                                 {"synchronous_commit", "on"},
                                                 {"client_min_messages", "error"},
                                                 {"log_statement", "none"},
                                                 {"log_min_duration_statement", "-1"},
                                                 {"log_min_duration_sample", "-1"},
                                                 {"log_transaction_sample_rate", "0"},
                                                 {"log_min_error_statement", "panic"},
                                                 {"pgaudit.log", "none"},
                                                 {"pg_stat_statements.track", "none"},
                                                 {"pg_stat_statements.track_utility", "off"}});
  return target;
}

Result<void> AdminSession::connect(net::PgTarget target) {
  connection_error_.reset();
  const BootTime deadline = loop_.after(timeout_);
  return net::run_blocking(loop_, connection_.connect(with_admin_settings(std::move(target)), deadline),
                           deadline + 100ms);
}

Result<net::Rows> AdminSession::query(std::string sql) {
  if (connection_error_) return std::unexpected(*connection_error_);
  const BootTime deadline = loop_.after(timeout_);
  auto rows = net::run_blocking(loop_, connection_.query(std::move(sql), {}, deadline), deadline + 100ms);
  if (!rows && !connection_.is_open())
    connection_error_ = Error{Errc::unavailable, "lost the connection to PostgreSQL: " + rows.error().text};
  return rows;
}

Result<void> AdminSession::execute(std::string sql) {
  return query(std::move(sql)).transform([](const net::Rows&) {});
}

}  // namespace pgdba::deploy
