// The prepared statements of one client.
//
// Invariant: a name is either translated, or known to PostgreSQL as it is, in which case the client is pinned.
#pragma once

#include <map>
#include <vector>

#include "pool/prepared/statements.h"

namespace pgdba::pool {

struct StatementNames {
  ClientStatements named;
  StatementRef unnamed;
};

// What names stood for before they changed. The empty name is the unnamed statement.
class NameLog {
 public:
  void keep(std::string_view name, StatementRef previous) {
    if (!stopped_) previous_.try_emplace(std::string(name), std::move(previous));
  }
  void clear(bool stop = false) {
    if (!previous_.empty()) previous_.clear();
    stopped_ = stop;
  }
  [[nodiscard]] StatementNames undo(StatementNames current) const {
    current.unnamed = nullptr;
    for (const auto& [name, statement] : previous_) {
      if (name.empty())
        current.unnamed = statement;
      else if (statement)
        current.named.set(name, statement);
      else
        current.named.remove(name);
    }
    return current;
  }

 private:
  std::map<std::string, StatementRef, std::less<>> previous_;
  bool stopped_ = false;
};

class ClientNames {
 public:
  [[nodiscard]] const StatementRef* find(std::string_view name) const { return named_ ? named_->find(name) : nullptr; }
  [[nodiscard]] ClientStatements* named() const { return named_.get(); }  // null: it has prepared none
  // It is kept while it may be bound on another server, or leaves traces.
  [[nodiscard]] const StatementRef& unnamed() const { return unnamed_; }
  void set_unnamed(StatementRef statement) { unnamed_ = std::move(statement); }
  [[nodiscard]] StatementNames copy() const { return {named_ ? *named_ : ClientStatements(), unnamed_}; }
  void assign(const StatementNames& names) {
    named_ = std::make_unique<ClientStatements>(names.named);
    unnamed_ = names.unnamed;
  }
  void forget_server_names() { server_names_ = outdated_names_ = {}; }

 private:
  friend class StatementRelay;

  std::unique_ptr<ClientStatements> named_;
  StatementRef unnamed_;
  std::vector<std::string> server_names_;    // statements that may exist on its pinned server under these names
  std::vector<std::string> outdated_names_;  // those of them whose columns differ from what the client was told
};

}  // namespace pgdba::pool
