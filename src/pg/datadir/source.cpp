#include "pg/datadir/source.h"

#include "pg/conninfo.h"

namespace pgdba::pg {

net::PgTarget source_target(const Server& server, const HostPort& source) {
  const Settings& settings = server.settings();
  net::PgTarget target = target_for(source, settings.rewind_login(), settings.database, "pgdba_clone_" + settings.name);
  target.settings = unlimited_session_settings(server.install().major());
  return target;
}

Task<SourceData> ask_source(Server& server, HostPort source, BootTime deadline) {
  SourceData out;
  net::PgConnection db(server.loop());
  auto open = co_await db.connect(source_target(server, source), deadline);
  if (!open) co_return out;
  auto rows = co_await db.query(
      "SELECT oid, pg_tablespace_location(oid) AS location FROM pg_tablespace WHERE pg_tablespace_location(oid) LIKE "
      "'/%'",
      {}, deadline);
  for (size_t row = 0; rows && row < rows->size(); ++row) {
    out.tablespaces.push_back(
        {std::string(rows->text(row, "oid").value_or("")), std::string(rows->text(row, "location").value_or(""))});
  }
  auto size = co_await db.query("SELECT pg_tablespace_size('pg_default') AS bytes", {}, deadline);
  if (size) out.bytes = static_cast<uint64_t>(size->integer(0, "bytes").value_or(0));
  co_return out;
}

}  // namespace pgdba::pg
