#include "upgrade/databases.h"

namespace pgdba::upgrade {

Column first_column(const net::Rows& rows) {
  Column out;
  for (size_t row = 0; row < rows.size(); ++row) out.emplace_back(rows.text(row, size_t{0}).value_or(""));
  return out;
}

Result<Column> query(Job& job, const std::string& sql, const std::string& database, const SessionSettings& settings) {
  net::PgTarget target = pg::target_for(job.socket(), job.superuser, database, "pgdba_upgrade");
  target.sslmode = "disable";
  target.settings = pg::own_session_settings(job.member.postgres);
  target.settings.emplace_back("jit", "off");
  for (const auto& setting : settings) {
    std::erase_if(target.settings, [&](const auto& own) { return own.first == setting.first; });
    if (setting.second != kDatabaseDefault) target.settings.push_back(setting);
  }
  auto rows = job.runner.ask(std::move(target), sql, backup::kLongWork);
  if (!rows) return std::unexpected(std::move(rows.error()).context("database " + database));
  return first_column(*rows);
}

Result<Column> connectable_databases(Job& job) {
  return query(job, "SELECT datname FROM pg_database WHERE datallowconn ORDER BY 1");
}

Result<Column> query_all_databases(Job& job, const std::string& sql) {
  auto databases = connectable_databases(job);
  if (!databases) return databases;
  Column out;
  for (const std::string& database : *databases) {
    auto values = query(job, sql, database);
    if (!values) return values;
    out.insert(out.end(), values->begin(), values->end());
  }
  return out;
}

}  // namespace pgdba::upgrade
