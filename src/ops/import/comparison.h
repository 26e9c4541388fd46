// Compares the contents of the source and the new database by checksums of key ranges.
//
// Invariant: the ranges of a table cover all its possible keys, and a range is dropped only after both sides have
// returned the same checksum for it. The subscription keeps such a range equal.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "ops/import/import_run.h"
#include "ops/import/inventory.h"

namespace pgdba::ops::imports {

struct KeyRange {
  const SourceTable* table = nullptr;
  std::string after{}, last{};  // rows of literals; empty: unbounded
  int64_t rows = 0;             // an estimate
  std::string checksums{};      // of both sides, when they last differed

  [[nodiscard]] std::string from_clause() const;
};

// Divides a range at `bounds`, which need not be in the source's order.
std::vector<KeyRange> divide_range(const KeyRange& range, const std::vector<std::string>& bounds, int64_t rows_each);

// Runs while the application writes, and returns the ranges that were never equal. Fails if a table certainly differs.
Result<std::vector<KeyRange>> compare_while_running(ImportRun& run, const std::vector<SourceTable>& tables);
// Neither side may change meanwhile. Fails at the first difference.
Result<void> require_equal(ImportRun& run, std::span<const KeyRange> ranges);
Result<std::vector<std::string>> read_checksums(Database& database, std::span<const KeyRange> ranges);

}  // namespace pgdba::ops::imports
