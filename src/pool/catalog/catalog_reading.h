// What a server connection holds for CatalogReader and FunctionCalls.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "pool/catalog/catalog.h"
#include "pool/catalog/catalog_query.h"

namespace pgdba::pool {

// A series of catalog queries on one server. A refresh reads the stamp, the versions, the roots of the survey and their
// definitions, as far as they have changed. Before a session query, only the definitions that `wanted` reaches are
// read.
struct CatalogReading {
  CatalogReading(std::shared_ptr<Catalog> of, uint32_t session_query) : catalog(std::move(of)), unknown(session_query) {
    if (refreshes()) catalog->schedule.running = true;
  }
  ~CatalogReading() {
    if (refreshes()) catalog->schedule.running = false;
  }
  CatalogReading(const CatalogReading&) = delete;
  CatalogReading& operator=(const CatalogReading&) = delete;

  [[nodiscard]] bool refreshes() const { return unknown == 0; }

  const std::shared_ptr<Catalog> catalog;
  const uint32_t unknown;  // of traces.h: the session query that follows
  References wanted;
  std::shared_ptr<Definitions> interim;  // null: the definitions are those of the catalog
  Definitions roots;                     // of the survey
  int queries = 0;
  CatalogQuery query;
  uint64_t generation = 0;  // of the catalog when that was sent
  DdlCounts ddl;            // when the refresh began
  int64_t idle_since = 0;   // of its server
};

// What the running transaction has reached through the catalog.
struct TransactionCalls {
  std::vector<VersionKey> resolved;  // names whose behavior is among its traces
  uint64_t ddl_count = 0;            // at its first call
  bool defines_code = false;
  bool skipped = false;  // the objects of an earlier transaction of its pinned client were not followed
  Behavior reached;      // for the session query
};

// The statements of the running transaction, in case they reach a function.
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
  bool recorded = false;  // set by CatalogReader::assigned()
};

}  // namespace pgdba::pool
