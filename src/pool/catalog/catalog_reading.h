// What a server connection holds for CatalogReader and FunctionCalls.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <unordered_map>

#include "pool/catalog/catalog.h"
#include "pool/catalog/catalog_query.h"

namespace pgdba::pool {

// A series of catalog queries on one server: first the versions, then the definitions that `wanted` reaches.
struct CatalogReading {
  explicit CatalogReading(std::shared_ptr<Catalog> of) : catalog(std::move(of)) { ++catalog->schedule.running; }
  ~CatalogReading() { --catalog->schedule.running; }
  CatalogReading(const CatalogReading&) = delete;
  CatalogReading& operator=(const CatalogReading&) = delete;

  std::shared_ptr<Catalog> catalog;
  References wanted;
  uint32_t unknown = 0;  // of traces.h: the session query that follows
  int queries = 0;
  CatalogQuery query;
  int64_t began_at = 0, sent_at = 0;       // the query for the stamp, and the last one
  uint64_t ddl_count = 0, generation = 0;  // of the catalog at that time
};

// The calls that a server has run without a session check, until a later query confirms their definitions.
struct UncheckedCalls {
  struct Call {
    SummaryRef summary;  // null: the name led nowhere
    uint64_t transaction = 0;
    std::optional<int64_t> ended_before;
  };
  std::unordered_map<VersionKey, Call> calls;
  uint64_t transaction = 0;  // counts those with calls
  uint64_t generation = 0;   // of the catalog against which they were compared
  uint64_t ddl_count = 0;    // at the first call of the running transaction
};

// The statements of the running transaction, in case one of them calls a function.
struct TransactionTexts {
  static constexpr size_t kLargest = 1 << 18, kKept = 1 << 14;

  void add(std::string_view text) {
    ++count;
    complete = complete && all.size() + text.size() < kLargest;
    if (complete) all.append(text).append(1, '\0');
  }
  void add_unknown() {
    ++count;
    complete = false;
  }
  void clear() {
    if (all.capacity() > kKept) std::string().swap(all);
    all.clear();
    count = 0;
    complete = true;
  }

  std::string all;  // each with its terminator
  size_t count = 0;
  bool complete = true;
  bool recorded = false;  // from the pool's first call on
};

}  // namespace pgdba::pool
