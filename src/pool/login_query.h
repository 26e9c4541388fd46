// The query that reads what PostgreSQL decides at a login: whether the role may connect, and its default settings.
//
// Invariant: two results have the same fingerprint only if a new session of the role would begin in the same state.
// Without access to the catalogs, less is known, and the query still works.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "pool/parameters.h"

namespace pgdba::pool {

// What the pooler's own queries can use. It decreases when PostgreSQL denies one of them.
enum class CatalogAccess : uint8_t { tables, functions, none };

// The state in which a server connection began.
struct SessionStart {
  std::string fingerprint;
  ParameterSet parameters;      // after connect_query
  std::string role = "none";    // what RESET ROLE returns to
  std::vector<Setting> parser;  // the settings of kParserSettings
};

struct LoginRefusal {
  std::string_view sqlstate;
  std::string message;
};

class LoginQuery {
 public:
  LoginQuery(std::string user, std::string database, CatalogAccess access)
      : user_(std::move(user)), database_(std::move(database)), access_(access) {}

  // One statement, which returns at least one row.
  [[nodiscard]] std::string sql() const;
  // Statements that follow it on a new connection, for read_start().
  static std::string start_sql();
  void read_row(std::string_view body);
  void read_error(std::string_view body);

  [[nodiscard]] bool answered() const { return !rows_.empty(); }
  [[nodiscard]] std::optional<LoginRefusal> refusal() const;  // in PostgreSQL's words
  [[nodiscard]] std::string fingerprint() const;
  [[nodiscard]] bool may_call_setting_functions() const;
  void read_start(SessionStart& start) const;

  std::string error_state, error_message;  // empty: there was no error
  Parameters wanted;                       // the settings that are applied behind it

 private:
  std::string user_, database_;
  CatalogAccess access_;
  std::vector<std::vector<std::string>> rows_;
  std::vector<std::string> shown_;
};

}  // namespace pgdba::pool
