#include "ops/import/comparison.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <set>

#include "base/text.h"
#include "ops/import/replication.h"

namespace pgdba::ops::imports {

namespace {

constexpr int64_t kRowsPerRange = 20'000;
constexpr int64_t kRowsPerStatement = 40'000;
constexpr int64_t kRowsOfOverhead = 400;  // planning a range costs as much as reading this many rows
constexpr int64_t kRowsInPause = 20'000;  // so many rows are not worth another round
constexpr int kMaxRounds = 8;

int64_t cost_of(const KeyRange& range) {
  return range.rows + kRowsOfOverhead;
}

std::string checksum_query(const KeyRange& range, size_t position) {
  return fmt::format(
      "SELECT {} AS position, "
      "count(*) || ' rows, checksum ' || coalesce(sum(hashtextextended(ROW({})::text COLLATE \"C\", 0)), 0) AS sum {}",
      position, range.table->columns, range.from_clause());
}

// Removes the ranges that reach `budget`, and at least one, from the front.
std::span<const KeyRange> take_ranges(std::span<const KeyRange>& ranges, int64_t budget) {
  size_t count = 0;
  for (int64_t cost = 0; count < ranges.size() && cost < budget; ++count) cost += cost_of(ranges[count]);
  return std::exchange(ranges, ranges.subspan(count)).first(count);
}

std::span<const KeyRange> take_wave(const ImportRun& run, std::span<const KeyRange>& ranges) {
  return take_ranges(ranges, kRowsPerStatement * run.options.jobs);
}

Error difference(const KeyRange& range, const std::string& in_source, const std::string& in_target) {
  return {Errc::conflict, fmt::format("the contents of {} differ: the source has {}, and the new database {}",
                                      range.table->name, in_source, in_target)};
}

class OnlineComparison {
 public:
  explicit OnlineComparison(ImportRun& run) : run_(run) {}
  Result<std::vector<KeyRange>> compare(const std::vector<SourceTable>& tables);

 private:
  Result<void> add_divided(const KeyRange& range, int64_t rows_each, std::vector<KeyRange>& out);
  Result<void> start(const std::vector<SourceTable>& tables);
  Result<void> compare_round();
  Result<void> narrow();
  Result<bool> take_equal_snapshots(const SourceTable& table);
  Result<bool> compare_snapshots(const KeyRange& whole);
  Result<void> settle_remaining();
  [[nodiscard]] int64_t remaining_cost() const;

  ImportRun& run_;
  std::vector<KeyRange> ranges_;
  std::map<const SourceTable*, int64_t> table_rows_;
  std::set<const SourceTable*> suspects_;  // a range of theirs has differed twice in the same way
};

int64_t OnlineComparison::remaining_cost() const {
  int64_t cost = 0;
  for (const KeyRange& range : ranges_) cost += cost_of(range);
  return cost;
}

Result<void> OnlineComparison::add_divided(const KeyRange& range, int64_t rows_each, std::vector<KeyRange>& out) {
  if (range.table->key.empty() || range.rows <= rows_each) {
    out.push_back(range);
    return {};
  }
  const auto rows = run_.target.query(
      fmt::format("SELECT {0} FROM (SELECT {0}, row_number() OVER (ORDER BY {0}) AS \"pgdba row\" {1}) AS s "
                  "WHERE \"pgdba row\" % {2} = 0",
                  range.table->key, range.from_clause(), rows_each),
      kDataTimeout);
  if (!rows) return std::unexpected(rows.error());
  std::vector<std::string> bounds;
  for (size_t i = 0; i < rows->size(); ++i) bounds.push_back(row_literal(*rows, i));
  out.append_range(divide_range(range, bounds, rows_each));
  return {};
}

Result<void> OnlineComparison::start(const std::vector<SourceTable>& tables) {
  const auto rows = run_.target.query(
      "SELECT oid::regclass AS name, greatest(reltuples, 0)::bigint AS rows FROM pg_class WHERE relkind = 'r'");
  if (!rows) return std::unexpected(rows.error());
  std::map<std::string, int64_t> estimates;
  for (size_t i = 0; i < rows->size(); ++i) estimates[cell(*rows, i, "name")] = rows->integer(i, "rows").value_or(0);
  for (const SourceTable& table : tables) {
    if (!table.published) continue;
    table_rows_[&table] = estimates[table.name];
    if (auto done = add_divided({.table = &table, .rows = estimates[table.name]}, kRowsPerRange, ranges_); !done)
      return done;
  }
  return {};
}

// Reading the source first and then catching up leaves only the writes in between as a harmless cause of a difference.
Result<void> OnlineComparison::compare_round() {
  std::vector<KeyRange> differing;
  Wait pacing(BootTime::max(), 0ms);
  for (std::span<const KeyRange> rest = ranges_; !rest.empty();) {
    const auto wave = take_wave(run_, rest);
    const auto in_source = read_checksums(run_.source, wave);
    if (!in_source) return std::unexpected(in_source.error());
    const auto in_target = catch_up(run_, run_.timeout()).and_then([&] { return read_checksums(run_.target, wave); });
    if (!in_target) return std::unexpected(in_target.error());
    for (size_t i = 0; i < wave.size(); ++i) {
      if ((*in_source)[i] == (*in_target)[i]) continue;
      KeyRange& range = differing.emplace_back(wave[i]);
      range.checksums = (*in_source)[i] + "/" + (*in_target)[i];
      range.rows = parse_int(range.checksums.substr(0, range.checksums.find(' '))).value_or(0);
      if (range.checksums == wave[i].checksums) suspects_.insert(range.table);
    }
    static_cast<void>(pacing.more(
        run_.progress, fmt::format("{} of {} key ranges remain to be compared", rest.size(), ranges_.size()), 5s));
  }
  ranges_ = std::move(differing);
  return {};
}

// Smaller ranges are less likely to be written during their comparison.
Result<void> OnlineComparison::narrow() {
  std::vector<KeyRange> narrower;
  for (const KeyRange& range : ranges_) {
    const int64_t rows_each =
        suspects_.contains(range.table) ? range.rows : std::clamp(range.rows / 8, kRowsOfOverhead, kRowsPerRange);
    if (auto done = add_divided(range, rows_each, narrower); !done) return done;
  }
  ranges_ = std::move(narrower);
  return {};
}

// Blocks the table's writers for one catch-up, so that a transaction on each side sees the same changes. The snapshot
// outlasts the savepoint, and the lock does not.
Result<bool> OnlineComparison::take_equal_snapshots(const SourceTable& table) {
  const auto taken =
      run_.source
          .execute(fmt::format("BEGIN ISOLATION LEVEL REPEATABLE READ; SAVEPOINT s; SET LOCAL lock_timeout = '500ms'; "
                               "LOCK TABLE ONLY {} IN SHARE MODE; SELECT 1",
                               table.name),
                   10s, 1)
          .and_then([&] { return catch_up(run_, 1s); })
          .and_then([&] { return run_.target.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1", 2s); });
  return run_.source.execute("ROLLBACK TO s", 10s, 1).transform([&] { return taken.has_value(); });
}

// Returns false if the table was too busy.
Result<bool> OnlineComparison::compare_snapshots(const KeyRange& whole) {
  auto taken = catch_up(run_, run_.timeout()).and_then([&] { return take_equal_snapshots(*whole.table); });
  if (!taken) return taken;
  if (!*taken) return run_.source.execute("ROLLBACK", 10s, 1).transform([] { return false; });
  const std::string query = checksum_query(whole, 0) + "; ROLLBACK";
  const auto in_source = run_.source.query(query, kDataTimeout, 1);
  if (!in_source) return std::unexpected(in_source.error());
  const auto in_target = run_.target.query(query, kDataTimeout);
  if (!in_target) return std::unexpected(in_target.error());
  if (cell(*in_source, 0, "sum") == cell(*in_target, 0, "sum")) return true;
  return std::unexpected(difference(whole, cell(*in_source, 0, "sum"), cell(*in_target, 0, "sum")));
}

// For tables that would prolong the pause, and for suspects: they differ, or the servers sort their keys differently.
Result<void> OnlineComparison::settle_remaining() {
  std::map<const SourceTable*, int64_t> remaining;
  for (const KeyRange& range : ranges_) remaining[range.table] += cost_of(range);
  for (const auto& [table, cost] : remaining) {
    if (cost <= kRowsInPause && !suspects_.contains(table)) continue;
    const KeyRange whole{.table = table, .rows = std::max(cost, table_rows_[table])};
    Result<bool> equal = false;
    for (int attempt = 0; attempt < 3 && equal && !*equal; ++attempt) equal = compare_snapshots(whole);
    if (!equal) return std::unexpected(equal.error());
    if (*equal || suspects_.contains(table))
      std::erase_if(ranges_, [&](const KeyRange& range) { return range.table == table; });
    if (!*equal && suspects_.contains(table)) ranges_.push_back(whole);
  }
  return {};
}

Result<std::vector<KeyRange>> OnlineComparison::compare(const std::vector<SourceTable>& tables) {
  if (auto done = start(tables); !done) return std::unexpected(done.error());
  for (int round = 1; round <= kMaxRounds && !ranges_.empty(); ++round) {
    // Each set of ranges is compared twice, which shows the differences that persist.
    auto done = compare_round();
    if (done && round % 2 == 0) {
      if (remaining_cost() <= kRowsInPause) break;
      done = round < kMaxRounds ? narrow() : done;
    }
    if (!done) return std::unexpected(done.error());
  }
  return settle_remaining().transform([&] { return std::move(ranges_); });
}

}  // namespace

std::string KeyRange::from_clause() const {
  std::vector<std::string> conditions;
  if (!after.empty()) conditions.push_back(fmt::format("({}) > {}", table->key, after));
  if (!last.empty()) conditions.push_back(fmt::format("({}) <= {}", table->key, last));
  return fmt::format("FROM ONLY {} {}", table->name,
                     conditions.empty() ? table->filter : "WHERE " + join(conditions, " AND "));
}

std::vector<KeyRange> divide_range(const KeyRange& range, const std::vector<std::string>& bounds, int64_t rows_each) {
  std::vector<KeyRange> out;
  std::string after = range.after;
  for (const std::string& bound : bounds) out.push_back({range.table, std::exchange(after, bound), bound, rows_each});
  out.push_back({range.table, after, range.last, rows_each});
  return out;
}

Result<std::vector<std::string>> read_checksums(Database& database, std::span<const KeyRange> ranges) {
  int64_t total = 0;
  for (const KeyRange& range : ranges) total += cost_of(range);
  const int64_t budget =
      std::min(kRowsPerStatement, total / std::max<int64_t>(static_cast<int64_t>(database.connections()), 1) + 1);
  std::vector<std::string> statements, sums;
  for (std::span<const KeyRange> rest = ranges; !rest.empty();) {
    std::vector<std::string> queries;
    for (const KeyRange& range : take_ranges(rest, budget)) queries.push_back(checksum_query(range, queries.size()));
    statements.push_back(join(queries, " UNION ALL ") + " ORDER BY 1");
  }
  return database.query_all(statements).transform([&](const std::vector<net::Rows>& results) {
    for (const net::Rows& rows : results) {
      for (size_t i = 0; i < rows.size(); ++i) sums.push_back(cell(rows, i, "sum"));
    }
    return std::move(sums);
  });
}

Result<void> require_equal(ImportRun& run, std::span<const KeyRange> ranges) {
  while (!ranges.empty()) {
    const auto wave = take_wave(run, ranges);
    const auto in_source = read_checksums(run.source, wave);
    if (!in_source) return std::unexpected(in_source.error());
    const auto in_target = read_checksums(run.target, wave);
    if (!in_target) return std::unexpected(in_target.error());
    for (size_t i = 0; i < wave.size(); ++i) {
      if ((*in_source)[i] != (*in_target)[i])
        return std::unexpected(difference(wave[i], (*in_source)[i], (*in_target)[i]));
    }
  }
  return {};
}

Result<std::vector<KeyRange>> compare_while_running(ImportRun& run, const std::vector<SourceTable>& tables) {
  return OnlineComparison(run).compare(tables);
}

}  // namespace pgdba::ops::imports
