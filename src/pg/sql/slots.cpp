#include "pg/sql/slots.h"

#include <fmt/format.h>
#include <sys/stat.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "base/postgres_versions.h"
#include "base/text.h"
#include "os/durable.h"
#include "pg/conninfo.h"

namespace pgdba::pg {

namespace {

constexpr std::string_view kFormat = "pgdba slots 1";

// By number: a segment in which a timeline begins has a file for each of the two, and either will do.
constexpr std::string_view kHasSegment =
    "WITH size AS (SELECT setting::bigint AS bytes FROM pg_settings WHERE name = 'wal_segment_size'),"
    " wanted AS (SELECT div($1::pg_lsn - '0/0', bytes)::bigint AS number, 4294967296 / bytes AS per_file FROM size)"
    " SELECT EXISTS (SELECT FROM pg_ls_dir('pg_wal', true, false) f, wanted WHERE f ~ '^[0-9A-F]{24}$' AND substr(f, "
    "9) ="
    " upper(lpad(to_hex(number / per_file), 8, '0') || lpad(to_hex(number % per_file), 8, '0')))";

constexpr std::string_view kSlotRetainsWal =
    "SELECT EXISTS (SELECT FROM pg_replication_slots WHERE restart_lsn <= $1::pg_lsn AND NOT temporary)";

constexpr std::string_view kMadeFile = "slots", kAdoptedFile = "adopted_slots";

std::set<std::string> read_slot_names(const std::string& path) {
  auto text = os::read_data_file(path);
  if (!text) return {};
  std::vector<std::string> lines = split(*text, '\n');
  if (lines.empty() || lines.front() != kFormat) return {};
  std::set<std::string> names(lines.begin() + 1, lines.end());
  names.erase("");
  return names;
}

Result<void> write_slot_names(const std::string& path, const std::set<std::string>& names) {
  std::string text(kFormat);
  text += "\n";
  for (const std::string& name : names) text += name + "\n";
  auto written = os::write_if_different(path, text);
  if (!written) return std::unexpected(std::move(written.error()).context("while saving the list of managed slots"));
  return {};
}

// A name is in at most one of the two lists.
Result<void> update_slot_record(const Layout& layout, const SlotRecord& added,
                                const std::set<std::string>& removed = {}) {
  const SlotRecord before = read_slot_record(layout);
  SlotRecord record = before;
  std::erase_if(record.made,
                [&](const std::string& name) { return removed.contains(name) || added.adopted.contains(name); });
  std::erase_if(record.adopted,
                [&](const std::string& name) { return removed.contains(name) || added.made.contains(name); });
  record.made.insert_range(added.made);
  record.adopted.insert_range(added.adopted);
  if (auto written = write_slot_names(layout.in_state(kMadeFile), record.made); !written) return written;
  return record.adopted == before.adopted ? Result<void>()
                                          : write_slot_names(layout.in_state(kAdoptedFile), record.adopted);
}

std::vector<std::optional<std::string>> with_both(const std::string& first, const std::string& second) {
  std::vector<std::optional<std::string>> out;
  out.emplace_back(first);
  out.emplace_back(second);
  return out;
}

// Conditions that are not errors: the slot is in use, already exists, is already dropped, or is past the target.
bool is_harmless(std::string_view sqlstate) {
  return sqlstate == "55006" || sqlstate == "42710" || sqlstate == "42704" || sqlstate == "55000";
}

// Runs each statement separately, and reports the first error after all have run.
class Statements {
 public:
  Statements(Server& server, BootTime deadline) : db_(server.loop()), server_(server), deadline_(deadline) {}

  Task<Result<void>> open(std::string database) {
    net::PgTarget target = server_.local_target("pgdba");
    if (!database.empty()) target.dbname = std::move(database);
    co_return co_await db_.connect(std::move(target), deadline_);
  }
  Task<bool> run(std::string sql, std::vector<std::optional<std::string>> parameters, std::string what) {
    auto done = co_await db_.query(std::move(sql), std::move(parameters), deadline_);
    if (done) co_return true;
    if (!is_harmless(db_.sqlstate()) && problem_.text.empty())
      problem_ = std::move(done.error()).context(std::move(what));
    co_return db_.is_open();
  }
  [[nodiscard]] Result<void> result() const {
    if (!problem_.text.empty()) return std::unexpected(problem_);
    return {};
  }

 private:
  net::PgConnection db_;
  Server& server_;
  BootTime deadline_;
  Error problem_{Errc::bug, ""};
};

// Before version 17, PostgreSQL advances a logical slot only in a session of the slot's database.
Task<Result<void>> advance_logical_slot(Server& server, std::string name, Lsn to, BootTime deadline) {
  const std::string what = fmt::format("while advancing the slot {}", name);
  net::PgConnection db(server.loop());
  if (auto open = co_await db.connect(server.local_target("pgdba"), deadline); !open)
    co_return std::unexpected(std::move(open.error()).context(what));
  auto slot = co_await db.query("SELECT (SELECT database FROM pg_replication_slots WHERE slot_name = $1)", with(name),
                                deadline);
  if (!slot) co_return std::unexpected(std::move(slot.error()).context(what));
  const std::string database(slot->text(0, 0).value_or(""));
  Statements statements(server, deadline);
  if (auto open = co_await statements.open(database); !open)
    co_return std::unexpected(std::move(open.error()).context(what));
  co_await statements.run("SELECT pg_replication_slot_advance($1, $2::pg_lsn)", with_both(name, format_lsn(to)), what);
  co_return statements.result();
}

}  // namespace

SlotRecord read_slot_record(const Layout& layout) {
  return {read_slot_names(layout.in_state(kMadeFile)), read_slot_names(layout.in_state(kAdoptedFile))};
}

Task<Result<void>> sync_slots(Server& server, SlotWork work, BootTime deadline) {
  const Layout layout = server.settings().layout;
  std::function<Result<void>()> note = [layout, work] {
    return update_slot_record(layout, {work.make, work.adopt}, work.forget);
  };
  if (!work.make.empty() || !work.adopt.empty() || !work.forget.empty()) {
    auto noted = co_await server.on_files(std::move(note));
    if (!noted) co_return noted;
  }
  Statements statements(server, deadline);
  if (auto open = co_await statements.open(""); !open) co_return std::unexpected(open.error());
  bool goes_on = true;
  for (const std::string& name : work.drop) {
    if (goes_on)
      goes_on = co_await statements.run("SELECT pg_drop_replication_slot($1)", with(name),
                                        fmt::format("while dropping the slot {}", name));
  }
  for (const std::string& name : work.make) {
    if (goes_on)
      goes_on = co_await statements.run("SELECT pg_create_physical_replication_slot($1, true)", with(name),
                                        fmt::format("while creating the slot {}", name));
  }
  for (const auto& [name, to] : work.advance) {
    if (goes_on)
      goes_on =
          co_await statements.run("SELECT pg_replication_slot_advance($1, $2::pg_lsn)", with_both(name, format_lsn(to)),
                                  fmt::format("while advancing the slot {}", name));
  }
  if (auto done = statements.result(); !done || work.drop.empty()) co_return done;
  std::function<Result<void>()> forget = [layout, drop = work.drop, make = work.make] {
    return update_slot_record(layout, {make, {}}, {drop.begin(), drop.end()});
  };
  co_return co_await server.on_files(std::move(forget));
}

Task<Result<void>> tend_logical_slots(Server& server, model::DeclaredSlots make, std::map<std::string, Lsn> advance,
                                      BootTime deadline) {
  const Layout layout = server.settings().layout;
  std::function<Result<void>()> note = [layout, make] {
    SlotRecord added;
    for (const auto& [name, kind] : make) added.made.insert(name);
    return update_slot_record(layout, added);
  };
  if (!make.empty()) {
    auto noted = co_await server.on_files(std::move(note));
    if (!noted) co_return noted;
  }
  Result<void> outcome;  // a failure of one slot does not stop the others
  for (const auto& [name, kind] : make) {
    Statements statements(server, deadline);
    if (auto open = co_await statements.open(kind.database); !open) {
      outcome =
          std::unexpected(std::move(open.error()).context(fmt::format("while creating the logical slot {}", name)));
      continue;
    }
    std::string sql = pg_has(server.install().major(), PgFeature::failover_slots) && kind.failover
                          ? "SELECT pg_create_logical_replication_slot($1, $2, failover => true)"
                          : "SELECT pg_create_logical_replication_slot($1, $2)";
    co_await statements.run(std::move(sql), with_both(name, kind.plugin),
                            fmt::format("while creating the logical slot {}", name));
    if (auto made = statements.result(); !made) outcome = made;
  }
  for (const auto& [name, to] : advance) {
    if (auto advanced = co_await advance_logical_slot(server, name, to, deadline); !advanced) outcome = advanced;
  }
  co_return outcome;
}

namespace {

std::optional<std::string> from_hex(std::string_view hex) {
  auto digit = [](char c) { return c >= '0' && c <= '9' ? c - '0' : c >= 'a' && c <= 'f' ? c - 'a' + 10 : -1; };
  std::string out;
  for (size_t i = 0; i + 1 < hex.size(); i += 2) {
    const int high = digit(hex[i]), low = digit(hex[i + 1]);
    if (high < 0 || low < 0) return std::nullopt;
    out += static_cast<char>(high * 16 + low);
  }
  return hex.size() % 2 == 0 && !out.empty() ? std::optional(out) : std::nullopt;
}

Result<void> write_slot(const Layout& layout, const std::string& name, const std::string& state) {
  const std::string directory = layout.in_data("pg_replslot/" + name);
  if (::mkdir(directory.c_str(), 0700) != 0 && errno != EEXIST)
    return os::fail_errno(Errc::unavailable, "cannot create " + directory);
  if (auto written = os::write_durably(directory + "/state", state); !written) return written;
  return os::fsync_folder(layout.in_data("pg_replslot"));
}

// With wal_level = replica, WAL from before the oldest logical slot can disable logical decoding. If the restart
// replayed it again, the copies would be invalid, so the restartpoint is advanced first. After a failure, the copy is
// still attempted, and repeated if it is invalid.
Task<void> advance_restartpoint(Server& server, net::PgConnection& source, HostPort at, BootTime deadline) {
  auto oldest = co_await source.query(
      "SELECT min(restart_lsn) AS lsn FROM pg_replication_slots WHERE slot_type = 'logical' AND "
      "invalidation_reason IS NULL AND current_setting('wal_level') <> 'logical'",
      {}, deadline);
  auto redo = co_await server.query("SELECT redo_lsn FROM pg_control_checkpoint()", {}, deadline);
  if (!oldest || !redo || redo->lsn(0, "redo_lsn") >= oldest->lsn(0, "lsn")) co_return;

  Statements local(server, deadline + 10s);
  if (auto open = co_await local.open(""); !open) co_return;
  co_await local.run("SELECT pg_create_physical_replication_slot('pgdba_copy', true, true)", {}, "while retaining WAL");
  if (!local.result()) co_return;
  const Settings& settings = server.settings();
  net::PgConnection primary(server.loop());
  if (auto open = co_await primary.connect(
          target_for(at, settings.superuser, settings.database, "pgdba_slots_" + settings.name), deadline);
      open) {
    // A slow checkpoint serves the next attempt.
    const BootTime limit = std::min(deadline, server.loop().after(2s));
    (void)co_await primary.query("CHECKPOINT", {}, limit);
    if (auto end = co_await primary.query("SELECT pg_current_wal_flush_lsn() AS lsn", {}, limit); end) {
      std::string wait =
          fmt::format("WAIT FOR LSN '{}' WITH (TIMEOUT '1s')", format_lsn(end->lsn(0, "lsn").value_or(Lsn{})));
      co_await local.run(std::move(wait), {}, "while waiting for the checkpoint");
    }
  }
  co_await local.run("CHECKPOINT", {}, "while performing a restartpoint");
}

// The copies are not ahead of the originals as they are now. Once this standby has flushed that far, a promotion here
// cannot reuse WAL positions that a copy has already passed.
Task<Result<void>> await_slot_positions(Server& server, net::PgConnection& source, std::set<std::string> names,
                                        BootTime deadline) {
  const std::string list = join(std::vector(names.begin(), names.end()), ",");
  auto newest = co_await source.query(
      "SELECT max(least(confirmed_flush_lsn, pg_current_wal_flush_lsn())) FROM pg_replication_slots "
      "WHERE slot_name = ANY (string_to_array($1, ','))",
      with(list), deadline);
  if (!newest) co_return std::unexpected(std::move(newest.error()).context("while copying logical slots"));
  const std::string position(newest->text(0, 0).value_or("0/0"));
  for (;;) {
    auto flushed = co_await server.query(
        "SELECT greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) >= $1::pg_lsn", with(position), deadline);
    if (!flushed) co_return std::unexpected(flushed.error());
    if (flushed->text(0, 0) == "t") co_return Result<void>{};
    if (server.loop().after(100ms) >= deadline)
      co_return fail(
          Errc::timeout,
          fmt::format("this member has not received the WAL up to {}, which a logical slot has passed", position));
    co_await server.loop().sleep_for(20ms);
  }
}

}  // namespace

Task<Result<void>> copy_slots(Server& server, std::string conn_url, std::set<std::string> names,
                              std::set<std::string> undeclared, BootTime deadline) {
  auto at = parse_conn_url(conn_url);
  if (!at) co_return std::unexpected(at.error());
  const Settings& settings = server.settings();
  std::map<std::string, std::string> states;
  Server::StopMode mode = Server::StopMode::fast;
  // If the primary falls silent, this member joins the election only when the copy has ended.
  const auto soon = [&] { return std::min(deadline, server.loop().after(4s)); };
  net::PgConnection db(server.loop());
  if (auto open = co_await db.connect(
          target_for(*at, settings.rewind_login(), settings.database, "pgdba_slots_" + settings.name), soon());
      !open) {
    co_return std::unexpected(std::move(open.error()).context("while copying logical slots"));
  }
  if (pg_has(server.install().major(), PgFeature::dynamic_logical_decoding))
    co_await advance_restartpoint(server, db, *at, soon());
  for (const std::string& name : names) {
    // The file is as of the last checkpoint or confirmation that was saved: never ahead of the slot.
    auto state = co_await db.query(
        "SELECT encode(pg_read_binary_file('pg_replslot/' || slot_name || '/state'), 'hex'), restart_lsn FROM "
        "pg_replication_slots "
        "WHERE slot_name = $1 AND slot_type = 'logical'",
        with(name), soon());
    if (!state)
      co_return std::unexpected(
          std::move(state.error()).context(fmt::format("while copying the logical slot {}", name)));
    if (state->empty()) continue;  // it was dropped
    // A copy that needs WAL from before this member's time would only fail its reader after a failover.
    const std::string restart(state->text(0, 1).value_or("0/0"));
    auto there = co_await server.query(std::string(kHasSegment), with(restart), deadline);
    if (!there) co_return std::unexpected(there.error());
    if (there->text(0, 0).value_or("f") != "t") {
      co_return fail(
          Errc::not_found,
          fmt::format("this member lacks the WAL at {}, which the logical slot {} needs until its consumer advances",
                      restart, name));
    }
    // A fast shutdown performs a restartpoint, which would remove WAL that no slot retains yet.
    auto retained = co_await server.query(std::string(kSlotRetainsWal), with(restart), deadline);
    if (!retained) co_return std::unexpected(retained.error());
    if (retained->text(0, 0).value_or("f") != "t") mode = Server::StopMode::immediate;
    if (auto bytes = from_hex(state->text(0, 0).value_or(""))) states[name] = std::move(*bytes);
  }
  if (states.empty()) co_return fail(Errc::not_found, "the primary does not have these logical slots yet");
  if (auto received = co_await await_slot_positions(server, db, names, soon()); !received) co_return received;
  if (auto stopped = co_await server.stop(mode, 30s, deadline); !stopped) co_return stopped;
  const Layout layout = settings.layout;
  std::function<Result<void>()> write = [layout, states, undeclared] {
    SlotRecord added;
    for (const auto& [name, state] : states) (undeclared.contains(name) ? added.adopted : added.made).insert(name);
    if (auto noted = update_slot_record(layout, added); !noted) return noted;
    for (const auto& [name, state] : states) {
      if (auto written = write_slot(layout, name, state); !written) return written;
    }
    return Result<void>{};
  };
  co_return co_await server.on_files(std::move(write));
}

Task<Result<bool>> has_removed(Server& server, std::string conn_url, Lsn next, BootTime deadline) {
  auto at = parse_conn_url(conn_url);
  if (!at) co_return std::unexpected(at.error());
  const Settings& settings = server.settings();
  net::PgConnection db(server.loop());
  if (auto open = co_await db.connect(
          target_for(*at, settings.rewind_login(), settings.database, "pgdba_history_" + settings.name), deadline);
      !open) {
    co_return std::unexpected(open.error());
  }
  auto there = co_await db.query(std::string(kHasSegment), with(format_lsn(next)), deadline);
  if (!there) co_return std::unexpected(std::move(there.error()).context("while looking for WAL"));
  co_return there->text(0, 0).value_or("t") == "f";
}

}  // namespace pgdba::pg
