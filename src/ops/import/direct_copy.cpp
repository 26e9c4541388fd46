#include "ops/import/direct_copy.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"

namespace pgdba::ops::imports {

SequenceCopier::SequenceCopier(ImportRun& run, std::vector<std::string> names)
    : run_(run), names_(std::move(names)), copied_(names_.size()) {
  std::vector<std::string> parts;
  for (const std::string& name : names_)
    parts.push_back(fmt::format("SELECT {} AS position, last_value, is_called FROM {}", parts.size(), name));
  queries_ = join_in_batches(parts, " UNION ALL ", 25);  // the time to plan a union grows faster than its length
}

// setval() does not wait for a standby, but the commit of the decision does.
Result<void> SequenceCopier::copy() {
  const auto results = run_.source.query_all(queries_, kCatalogTimeout);
  if (!results) return std::unexpected(results.error());
  std::vector<std::string> statements;
  for (const net::Rows& rows : *results) {
    for (size_t i = 0; i < rows.size(); ++i) {
      const auto position = static_cast<size_t>(rows.integer(i, "position").value_or(0));
      const std::string state = fmt::format("'{}', '{}'", cell(rows, i, "last_value"), cell(rows, i, "is_called"));
      if (std::exchange(copied_.at(position), state) != state)
        statements.push_back(fmt::format("SELECT setval({}, {})", net::quote_literal(names_[position]), state));
    }
  }
  return run_.target.execute_in_batches(statements);
}

Result<void> copy_table(ImportRun& run, const SourceTable& table) {
  auto begun = run.source
                   .execute(fmt::format("BEGIN; DECLARE c NO SCROLL CURSOR FOR SELECT {} FROM ONLY {} {}",
                                        table.stored_columns, table.name, table.filter))
                   .and_then([&] {
                     return run.target.execute(fmt::format("BEGIN; DELETE FROM ONLY {} {}", table.name, table.filter),
                                               kDataTimeout);
                   });
  if (!begun) return begun;
  constexpr size_t kBytesPerInsert = 4 << 20;
  for (size_t count = 10;;) {
    const auto rows = run.source.query(fmt::format("FETCH {} FROM c", count));
    if (!rows) return std::unexpected(rows.error());
    if (rows->empty()) break;
    std::vector<std::string> values;
    for (size_t i = 0; i < rows->size(); ++i) values.push_back(row_literal(*rows, i));
    std::string insert = fmt::format("INSERT INTO {} ({}) OVERRIDING SYSTEM VALUE VALUES {}", table.name,
                                     table.stored_columns, join(values, ","));
    count = std::clamp<size_t>(count * kBytesPerInsert / insert.size(), 1, 5000);
    if (auto done = run.target.execute(std::move(insert)); !done) return done;
  }
  return run.source.execute("COMMIT").and_then([&] { return run.target.execute("COMMIT"); });
}

}  // namespace pgdba::ops::imports
