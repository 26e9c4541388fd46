// The query that finds out what a server's session contains after a transaction, and the reading of its result.
//
// Invariant: the query changes nothing, and works under any search_path, role and client encoding. It calls the
// functions behind pg_settings and pg_locks, because administrators revoke access to those views.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "pool/connection/parameters.h"

namespace pgdba::pool {

// PostgreSQL does not list custom parameters, so their names are collected from function definitions and SQL text.
class CustomParameters {
 public:
  static constexpr size_t kMost = 256;
  void learn(const std::string& name);
  [[nodiscard]] const std::set<std::string>& names() const { return names_; }

 private:
  std::set<std::string> names_;
};

// Whether this setting can make PostgreSQL compile a query, directly or through the estimated cost.
bool affects_plans(std::string_view name);

class SessionQuery {
 public:
  struct Request {
    uint32_t kinds = 0;                 // of traces.h; trace::settings reads all settings that PostgreSQL lists
    std::vector<std::string> settings;  // read by name
    std::vector<std::string> guesses;   // custom parameters that count only if they have a value
    std::string superuser;              // the login, if it can see settings that the current role cannot
    bool catalogs = true;               // system catalogs are readable
    bool lists_objects = false;         // all channels and prepared statements are returned
    bool overrides = false;             // the session's statement_timeout and JIT settings must not apply
    bool transaction_timeout = false;   // nor that one
    int attempts = 0;
  };
  struct Overridden {
    std::string name, value, initial;
  };
  struct Value {
    std::string name;
    std::optional<std::string> value;  // nothing: the session has not set it
    bool guessed = false;
  };

  explicit SessionQuery(Request request) : request_(std::move(request)) {}
  [[nodiscard]] const Request& request() const { return request_; }
  [[nodiscard]] std::string sql() const;
  void read_row(std::string_view body);
  void read_error(std::string_view sqlstate);
  [[nodiscard]] std::vector<Overridden> overridden() const;

  uint32_t found = 0;
  std::vector<Value> values;
  std::vector<std::string> channels;
  std::map<std::string, std::string> prepared;  // the query string of each PREPARE; empty if it is not known
  bool failed = false;
  std::string error_state;

 private:
  Request request_;
  std::vector<std::string> shown_;
};

}  // namespace pgdba::pool
