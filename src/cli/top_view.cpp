#include "cli/top_view.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <set>

#include "base/text.h"

namespace pgdba::cli {

namespace {

using ops::ActiveSession;
using TopRows = std::vector<std::vector<std::string>>;

// Clients choose the statements and names, which can contain terminal control characters (C0, DEL and C1).
std::string single_line(std::string_view text) {
  std::string out;
  for (size_t i = 0; i < text.size(); ++i) {
    const auto byte = static_cast<unsigned char>(text[i]);
    const bool c1 = byte == 0xC2 && i + 1 < text.size() && (static_cast<unsigned char>(text[i + 1]) & 0xE0) == 0x80;
    if (c1) ++i;
    if (!c1 && byte > ' ' && byte != 0x7F) {
      out += text[i];
    } else if (!out.empty() && out.back() != ' ') {
      out += ' ';
    }
  }
  return out;
}

std::string cut_to_width(const std::string& line, size_t width) {
  for (size_t i = 0, characters = 0; width > 0 && i < line.size(); ++i) {
    if ((static_cast<unsigned char>(line[i]) & 0xC0) != 0x80 && ++characters > width) return line.substr(0, i);
  }
  return line;
}

// The first row is the header. The first cell of a row keeps its indentation.
std::string top_section(const char* title, const TopRows& rows, size_t limit, size_t width) {
  const size_t count = rows.size() - 1;
  if (count == 0) return fmt::format("\n{}: none found\n", title);
  Table table(rows.front());
  for (size_t i = 1; i <= std::min(count, limit); ++i) {
    std::vector<Table::Cell> cells;
    for (const std::string& text : rows[i]) cells.push_back({single_line(text)});
    cells[0].text.insert(0, rows[i][0].substr(0, rows[i][0].find_first_not_of(' ')));
    table.row(std::move(cells));
  }
  std::vector<std::string> lines = split(table.render(Terminal({.colour = Colour::never})), '\n');
  for (std::string& line : lines) line = cut_to_width(line, width);
  return fmt::format("\n{}{}\n{}", title, count > limit ? fmt::format(" ({} of {})", limit, count) : "",
                     join(lines, "\n"));
}

std::string seconds_cell(std::optional<double> seconds) {
  return seconds ? human_seconds(std::max(*seconds, 0.0)) : "-";
}

std::vector<std::string> session_header() {
  return {"PID", "MEMBER", "CLIENT", "USER@DATABASE", "XACT", "TIME", "STATE", "STATEMENT"};
}

std::vector<std::string> session_cells(const ActiveSession& session) {
  const bool waits = session.state == "active" && !session.wait_event.empty();
  const std::string without_client = session.pooler.empty() ? session.backend_type : "(pooler)";
  return {std::to_string(session.pid),
          session.member,
          session.client.empty() ? without_client : session.client,
          session.user.empty() ? session.database : session.user + "@" + session.database,
          seconds_cell(session.transaction_seconds),
          seconds_cell(session.seconds),
          waits ? session.wait_event : session.state,
          session.query};
}

// Lists each session once, although all sessions ahead of it in a lock's queue can block it.
class BlockingTree {
 public:
  explicit BlockingTree(const std::vector<ActiveSession>& sessions) {
    for (const ActiveSession& session : sessions) {
      sessions_[{session.member, session.pid}] = &session;
      for (const int64_t pid : session.blocked_by)
        waiters_[{session.member, pid}].emplace_back(session.member, session.pid);
    }
    // A deadlock has no root; the second pass starts at any of its sessions.
    for (const bool roots_only : {true, false}) {
      for (const auto& [key, waiters] : waiters_) {
        const bool is_root = !sessions_.contains(key) || sessions_.at(key)->blocked_by.empty();
        if ((is_root || !roots_only) && listed_.insert(key).second) add(key, 0);
      }
    }
  }

  [[nodiscard]] const TopRows& rows() const { return rows_; }

 private:
  using Key = std::pair<std::string, int64_t>;  // member, PID

  void add(const Key& key, size_t depth) {
    std::vector<std::string> cells = {std::to_string(key.second), key.first,
                                      key.second == 0 ? "prepared transaction" : ""};
    if (sessions_.contains(key)) cells = session_cells(*sessions_.at(key));
    if (depth > 0) cells[0].insert(0, std::string(2 * std::min<size_t>(depth - 1, 8), ' ') + "└ ");
    rows_.push_back(std::move(cells));
    if (!waiters_.contains(key)) return;
    std::vector<Key> children;
    for (const Key& waiter : waiters_.at(key)) {
      if (listed_.insert(waiter).second) children.push_back(waiter);
    }
    for (const Key& child : children) add(child, depth + 1);
  }

  std::map<Key, const ActiveSession*> sessions_;
  std::map<Key, std::vector<Key>> waiters_;
  std::set<Key> listed_;
  TopRows rows_ = {session_header()};
};

double mean_seconds(const ops::StatementTotals& statement) {
  return statement.total_seconds / static_cast<double>(std::max<int64_t>(statement.calls, 1));
}

wire::JsonValue session_json(const ActiveSession& session) {
  const auto nullable = [](const std::string& text) {
    return text.empty() ? wire::JsonValue() : wire::JsonValue(text);
  };
  wire::JsonValue out;
  out.set("member", session.member).set("pid", session.pid).set("backend_type", session.backend_type);
  out.set("client", nullable(session.client)).set("pooler", nullable(session.pooler));
  out.set("user", nullable(session.user)).set("database", nullable(session.database));
  out.set("application", nullable(session.application)).set("state", nullable(session.state));
  out.set("wait_event", nullable(session.wait_event)).set("seconds", session.seconds);
  out.set("transaction_seconds", session.transaction_seconds).set("query", session.query);
  return out.set("blocked_by", wire::JsonValue::List(session.blocked_by.begin(), session.blocked_by.end()));
}

}  // namespace

std::string top_text(const ops::Activity& activity, size_t limit, size_t width) {
  TopRows sessions = {session_header()};
  size_t blocked = 0;
  for (const ActiveSession& session : activity.sessions) {
    sessions.push_back(session_cells(session));
    if (!session.blocked_by.empty()) ++blocked;
  }
  TopRows statements = {{"TOTAL", "CALLS", "MEAN", "ROWS", "MEMBER", "USER@DATABASE", "STATEMENT"}};
  for (const ops::StatementTotals& one : activity.statements) {
    statements.push_back({human_seconds(one.total_seconds), std::to_string(one.calls),
                          fmt::format("{:.2f} ms", 1000 * mean_seconds(one)), std::to_string(one.rows), one.member,
                          one.user + "@" + one.database, one.query});
  }
  TopRows tables = {{"DATABASE", "TABLE", "DEAD ROWS", "SHARE", "XID AGE", "AUTOVACUUM", "SINCE VACUUM"}};
  for (const ops::VacuumCandidate& one : activity.tables) {
    tables.push_back({one.database, one.table, std::to_string(one.dead_rows), fmt::format("{:.1f}%", one.dead_percent),
                      std::to_string(one.xid_age), one.autovacuum ? "on" : "off",
                      one.vacuum_running ? "running" : seconds_cell(one.seconds_since_vacuum)});
  }
  std::string out =
      fmt::format("{}: leader {}; sessions: {} busy, {} blocked, {} queued in poolers\n", activity.cluster,
                  activity.leader.value_or("none"), activity.sessions.size(), blocked, activity.waiting_clients);
  for (const std::string& text : activity.unknown) out += "not known  " + single_line(text) + "\n";
  out += top_section("Running statements and open transactions", sessions, limit, width);
  out += top_section("Blocking tree", BlockingTree(activity.sessions).rows(), limit, width);
  out += top_section("Most expensive statements", statements, limit, width);
  return out + top_section("Tables that need vacuum", tables, limit, width);
}

std::string top_tsv(const ops::Activity& activity) {
  Table table(session_header());
  for (const ActiveSession& session : activity.sessions) {
    std::vector<Table::Cell> cells;
    for (const std::string& text : session_cells(session)) cells.push_back({single_line(text)});
    table.row(std::move(cells));
  }
  return table.tsv();
}

wire::JsonValue top_json(const ops::Activity& activity) {
  wire::JsonValue out, sessions = wire::JsonValue::list(), statements = sessions, tables = sessions;
  for (const ActiveSession& session : activity.sessions) sessions.add(session_json(session));
  for (const ops::StatementTotals& one : activity.statements) {
    wire::JsonValue row;
    row.set("member", one.member).set("user", one.user).set("database", one.database).set("query", one.query);
    row.set("calls", one.calls).set("rows", one.rows).set("total_seconds", one.total_seconds);
    statements.add(row.set("mean_seconds", mean_seconds(one)));
  }
  for (const ops::VacuumCandidate& one : activity.tables) {
    wire::JsonValue row;
    row.set("database", one.database).set("table", one.table).set("live_rows", one.live_rows);
    row.set("dead_rows", one.dead_rows).set("dead_percent", one.dead_percent).set("xid_age", one.xid_age);
    row.set("autovacuum", one.autovacuum).set("vacuum_running", one.vacuum_running);
    tables.add(row.set("seconds_since_vacuum", one.seconds_since_vacuum));
  }
  out.set("schema_version", 1).set("name", activity.cluster).set("leader", activity.leader);
  out.set("waiting_clients", activity.waiting_clients).set("sessions", sessions).set("statements", statements);
  return out.set("tables", tables)
      .set("unknown", wire::JsonValue::List(activity.unknown.begin(), activity.unknown.end()));
}

}  // namespace pgdba::cli
