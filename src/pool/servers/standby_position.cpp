#include "pool/servers/standby_position.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/sql_lexer.h"
#include "base/text.h"
#include "pool/connection/parameters.h"

namespace pgdba::pool {

namespace {

// The first row has the setting, the second the server's position, and the others these columns.
enum SenderColumn : uint8_t { sender_pid, sender_name, sender_kind, sender_position, sender_columns };

// The kinds: b, a backend; l, a logical WAL sender; p, a physical one; u, one whose state this role cannot read.
constexpr std::string_view kSampleSql =
    "{}SET LOCAL statement_timeout=0;SET LOCAL search_path=pg_catalog,pg_temp;SHOW synchronous_standby_names;"
    "SELECT CASE WHEN NOT pg_catalog.pg_is_in_recovery() THEN pg_current_wal_flush_lsn() END FROM pg_sleep({}e-3);"
    "SELECT a.pid,a.application_name,CASE WHEN w.pid IS NULL THEN 'b' WHEN a.datid IS NOT NULL THEN 'l' "
    "WHEN w.state IS NULL THEN 'u' ELSE 'p' END,CASE WHEN w.state IS NULL THEN s.restart_lsn ELSE w.flush_lsn END "
    "FROM pg_stat_get_activity(NULL)a LEFT JOIN pg_stat_get_wal_senders()WITH ORDINALITY w ON w.pid=a.pid "
    "LEFT JOIN pg_get_replication_slots()s ON s.active_pid=a.pid AND s.slot_type='physical' "
    "WHERE w.pid IS NOT NULL OR a.pid=ANY('{{{}}}'::int8[])ORDER BY w.ordinality";

// synchronous_standby_names, which PostgreSQL has validated.
struct StandbyList {
  explicit StandbyList(std::string_view setting) {
    sql::Lexer lexer(setting);
    if (lexer.peek().is_any({"any", "first"})) quorum = lexer.next().is("any");
    for (sql::Token token = lexer.next(); !token.is_end(); token = lexer.next()) {
      if (lexer.peek().is('('))
        count = static_cast<size_t>(std::max<int64_t>(parse_int(token.text).value_or(1), 1));
      else if (token.is_name())
        names.push_back(token.name());
      else if (token.kind == sql::Token::Kind::number || token.is('*'))
        names.emplace_back(token.text);
    }
  }

  // names.size() if the standby is not listed.
  [[nodiscard]] size_t priority_of(std::string_view standby) const {
    const auto matches = [&](const std::string& name) { return name == "*" || iequals(name, standby); };
    return static_cast<size_t>(std::ranges::find_if(names, matches) - names.begin());
  }

  bool quorum = false;
  size_t count = 1;
  std::vector<std::string> names;
};

struct ListedStandby {
  size_t priority = 0;
  Lsn flushed;
};

Lsn replicated_position(const StandbyList& list, std::vector<ListedStandby> standbys) {
  if (standbys.size() < list.count) return {};
  if (list.quorum)
    std::ranges::sort(standbys, std::greater{}, &ListedStandby::flushed);
  else
    std::ranges::stable_sort(standbys, {}, &ListedStandby::priority);
  standbys.resize(list.count);
  return std::ranges::min(standbys, {}, &ListedStandby::flushed).flushed;
}

}  // namespace

std::string standby_sample_sql(std::string_view pids, std::chrono::milliseconds pause) {
  return fmt::format(kSampleSql, kReadCommitted, pause.count(), pids);
}

std::optional<StandbySample> read_standby_sample(const std::vector<std::vector<std::string>>& rows) {
  if (rows.size() < 2 || rows[0].size() != 1 || rows[1].size() != 1) return std::nullopt;
  const StandbyList list(rows[0][0]);
  const bool in_recovery = rows[1][0].empty();
  const Result<Lsn> flushed = in_recovery ? Lsn{} : parse_lsn(rows[1][0]);
  if (!flushed) return std::nullopt;
  StandbySample sample;
  sample.flushed = *flushed;
  std::vector<ListedStandby> standbys;
  for (size_t i = 2; i < rows.size(); ++i) {
    const std::vector<std::string>& row = rows[i];
    if (row.size() != sender_columns) return std::nullopt;
    sample.pids.push_back(parse_int(row[sender_pid]).value_or(0));
    const size_t priority = list.priority_of(row[sender_name]);
    const std::string& kind = row[sender_kind];
    // A synchronous subscriber must receive a commit before it can confirm it.
    const Lsn position = kind == "l" ? kEndOfWal : parse_lsn(row[sender_position]).value_or(Lsn{});
    if (priority == list.names.size() || kind == "b" || (kind == "p" && !position.valid())) continue;
    if (!position.valid()) sample.unreadable = row[sender_name];
    standbys.push_back({priority, position});
  }
  sample.replicated = in_recovery || list.names.empty() ? kEndOfWal : replicated_position(list, standbys);
  return sample;
}

}  // namespace pgdba::pool
