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

#include "pool/connection/backend.h"
#include "pool/pools/server_limit.h"

namespace pgdba::pool {

// The fingerprint that a pool has read last. A backend loads the defaults before its first query can read them, so
// that query describes the backend only if the same fingerprint was read before the connection was opened.
class KnownDefaults {
 public:
  void note(const std::string& fingerprint, int64_t now);
  // The same for a new connection. False: the defaults may have changed during its login.
  bool confirm(const std::string& fingerprint, int64_t opened_at, int64_t now);
  [[nodiscard]] bool supersede(const std::string& fingerprint, int64_t opened_at) const {
    return read_at_ > opened_at && fingerprint != fingerprint_;
  }

 private:
  std::string fingerprint_;
  int64_t since_ = 0, read_at_ = 0;
  int changes_ = 0;  // seen by consecutive new connections
};

// The value of PostgreSQL's configuration file, if a default of the role or the database hides it.
struct ConfiguredDateStyle {
  std::string value;
  int64_t valid_until = 0;
  bool wanted = false;  // the next connection reads it
};

struct LoginRefusal {
  std::string_view sqlstate;
  std::string message;
};

// Planning the check takes longer than running it, so a server that runs many checks prepares it.
class LoginStatement {
 public:
  // Returns statements that have the result of `select`, which must be the same each time.
  std::string run(const std::string& select);
  void forget() { prepared_ = false; }  // the server may not have it

 private:
  uint32_t runs_ = 0, generation_ = 0;
  bool prepared_ = false;
};

class LoginQuery {
 public:
  LoginQuery(std::string user, std::string database, CatalogAccess access)
      : user_(std::move(user)), database_(std::move(database)), access_(access) {}

  // Returns at least one row.
  [[nodiscard]] std::string sql(LoginStatement* statement = nullptr) const;
  // Statements that follow it on a new connection, for read_start().
  [[nodiscard]] std::string start_sql() const;
  // A statement that reads text_search_config; empty if the role may lack the privileges.
  [[nodiscard]] std::string text_search_config_sql() const;
  void read_row(std::string_view body);
  void read_error(std::string_view body);

  [[nodiscard]] bool answered() const { return !rows_.empty(); }
  [[nodiscard]] std::optional<LoginRefusal> refusal() const;  // in PostgreSQL's words
  [[nodiscard]] std::string fingerprint() const;
  [[nodiscard]] bool may_call_setting_functions() const;
  [[nodiscard]] bool has_default(std::string_view name) const;
  [[nodiscard]] bool has_planner_default() const;
  [[nodiscard]] bool has_serializable_default() const;
  [[nodiscard]] bool has_short_default_timeout() const;
  [[nodiscard]] uint32_t role() const;  // its OID; 0: not known
  void read_start(SessionStart& start) const;
  // Nothing if another pooler, which has limits of its own, has given the connection this process ID.
  [[nodiscard]] std::optional<ServerCapacity> capacity(uint32_t pid) const;

  std::string error_state, error_message;  // empty: there was no error
  std::string idle_timeout;                // as in Pool
  std::string text_search_config;          // as PostgreSQL has stored the startup parameter; empty: not read
  Parameters wanted;                       // the settings that are applied behind it

 private:
  std::string user_, database_;
  CatalogAccess access_;
  std::vector<std::vector<std::string>> rows_;
  std::vector<std::string> shown_, defaults_;
  ReadDefaults reads_;
  std::vector<int64_t> connections_;
};

}  // namespace pgdba::pool
