// The queries that read PostgreSQL's catalogs: a stamp, the versions of all names, and some definitions.
//
// Invariants: versions and definitions derive from one list of catalog rows, so a change to a definition changes its
// version. They change nothing, wait for no lock for long, and do not depend on the settings of the session. Temporary
// relations are left out.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "pool/catalog/definitions.h"
#include "pool/connection/backend.h"
#include "wire/pg_frame.h"

namespace pgdba::pool {

// All of them begin with this.
inline constexpr std::string_view kCatalogComment = "/* pgdba catalog */";
// A row can contain the body of a function.
inline constexpr size_t kLargestCatalogRow = size_t{16} << 20U;

class CatalogQuery {
 public:
  static CatalogQuery for_stamp(const ServerTraits& server);
  // With the stamp. The single versions are returned only if their total differs from `known_total`.
  static CatalogQuery for_versions(const ServerTraits& server, std::optional<int64_t> known_total);
  // The definitions of kUnnamedCalls and kImmutableCalls.
  static CatalogQuery for_survey(const ServerTraits& server);
  // Of the first few hundred names.
  static CatalogQuery for_definitions(const ServerTraits& server, const std::vector<std::string>& names);

  [[nodiscard]] const std::string& sql() const { return sql_; }
  [[nodiscard]] bool reads_versions() const { return definitions.empty(); }
  void read(const wire::Message& message);
  void fail() { failed_ = true; }

  [[nodiscard]] bool failed() const {
    return failed_ || (reads_versions() && (!stamp || (!only_stamp_ && !has_total_)));
  }
  [[nodiscard]] bool denied() const { return denied_; }  // for lack of a privilege or of a catalog
  [[nodiscard]] bool unchanged() const { return known_total_ == versions.total; }
  [[nodiscard]] bool only_stamp() const { return only_stamp_; }

  std::optional<int64_t> stamp;
  Versions versions;
  Definitions definitions;

 private:
  void read_row(std::string_view body);
  void read_definition(const std::string& name, std::optional<Use> use, char kind, const std::string& text);

  std::string sql_;
  std::optional<int64_t> known_total_;
  bool utf8_ = false, only_stamp_ = false, has_total_ = false, failed_ = false, denied_ = false;
};

}  // namespace pgdba::pool
