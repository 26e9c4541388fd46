#include "pg/sql/stalled_standbys.h"

#include <map>
#include <utility>

namespace pgdba::pg {

Task<Result<std::set<std::string>>> find_stalled_standbys(Server& server, std::set<std::string> names,
                                                          Duration timeout) {
  net::Loop& loop = server.loop();
  net::PgConnection db(loop);  // the server's own connection may be in use by another action
  const auto open = co_await db.connect(server.local_target("pgdba"), loop.after(timeout));
  if (!open) co_return std::unexpected(open.error());
  const BootTime deadline = loop.after(timeout);
  std::map<std::string, std::string> first_positions;
  while (!names.empty() && loop.now() < deadline) {
    // A standby that has reconnected can have two rows.
    const auto rows = co_await db.query(
        "SELECT application_name, concat(max(write_lsn), ' ', max(flush_lsn)) FROM pg_stat_replication "
        "GROUP BY 1 HAVING max(flush_lsn) < pg_current_wal_flush_lsn()",
        {}, loop.after(timeout));
    if (!rows) co_return std::unexpected(rows.error());
    std::set<std::string> unchanged;
    for (size_t row = 0; row < rows->size(); ++row) {
      const std::string name(rows->text(row, 0).value_or("")), position(rows->text(row, 1).value_or(""));
      if (names.contains(name) && first_positions.try_emplace(name, position).first->second == position)
        unchanged.insert(name);
    }
    names = std::move(unchanged);
    if (!names.empty()) co_await loop.sleep_for(10ms);
  }
  co_return names;
}

}  // namespace pgdba::pg
