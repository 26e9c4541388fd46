// Finds out from the catalogs what a lost transaction can have done, after the loss. It uses no cached definition.
//
// Invariant: proves_read() is true only if nothing that the transaction's statements can reach is able to write, and
// if all of that had the same versions before the transaction began as after its definitions were read.
// acts_outside() is true if they can reach dblink, a foreign table or unknown code.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "pool/catalog/catalog.h"
#include "pool/catalog/catalog_query.h"
#include "pool/recovery/journal.h"

namespace pgdba::pool {

// The statements that these requests have run. `names`: the prepared statements before them.
Source source_of(std::string_view requests, const StatementNames& names, sql::Quoting quoting, bool utf8);

class Evidence {
 public:
  struct Subject {
    std::shared_ptr<const Catalog> catalog;  // provides the versions from before the transaction
    int64_t began_at = 0;
    bool follows_unread_ddl = false;  // those versions were known to be outdated
    ServerTraits server;
    References calls;                  // what they do to the session has to be known
    std::optional<Source> statements;  // whether they can write has to be known
    bool standard_strings = true;      // otherwise the bodies of functions are misread
    std::optional<Source> repeatable;  // whether they can act outside the transaction has to be known
  };
  explicit Evidence(Subject subject);

  [[nodiscard]] bool complete() const { return !query_; }
  [[nodiscard]] const std::string& sql() const { return query_->sql(); }
  void read(const wire::Message& message) { query_->read(message); }
  void restart_query();
  // False: the query has failed, and can be sent again.
  bool answered();
  // It has committed, so it will not run again.
  void committed();

  [[nodiscard]] bool proves_read() const { return proves_read_; }
  [[nodiscard]] bool acts_outside() const { return acts_outside_; }
  [[nodiscard]] uint32_t kinds() const { return kinds_; }  // of traces.h, as the definitions spell them out

 private:
  void next_query();
  std::vector<std::string> find_external_effects(const Source& statements);
  void prepare_proof(const Source& statements, const Catalog& catalog);

  Subject subject_;
  Definitions definitions_;
  Reach reach_;  // with the identities of its tables once it is complete
  std::optional<CatalogQuery> query_, unsent_;
  int queries_ = 0;
  uint32_t kinds_ = 0;
  bool proves_read_ = false, acts_outside_ = false;
};

}  // namespace pgdba::pool
