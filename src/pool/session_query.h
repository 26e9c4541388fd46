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

#include "pool/parameters.h"

namespace pgdba::pool {

struct FunctionFacts {
  bool stateless = false;
  bool reads_sequences = false;
  uint32_t irreversible = 0;  // of trace::irreversible, according to its definition
};

// What a pool has learned about the functions that its clients call.
class FunctionCatalog {
 public:
  // True if all are written in C and not volatile, such as those of PostGIS. Times are in microseconds.
  [[nodiscard]] bool are_stateless(const std::vector<std::string>& names, int64_t now) const;
  // Those whose definitions have to be read.
  [[nodiscard]] std::vector<std::string> unknown(const std::vector<std::string>& names, int64_t now) const;
  [[nodiscard]] uint32_t irreversible(const std::vector<std::string>& names, int64_t now) const;
  [[nodiscard]] bool read_sequences(const std::vector<std::string>& names) const;
  void learn(const std::string& name, FunctionFacts facts, int64_t now);
  void forget_functions() { functions_.clear(); }

  // PostgreSQL does not list custom parameters, so their names are collected from function definitions and SQL text.
  void learn_parameter(const std::string& name);
  [[nodiscard]] const std::set<std::string>& parameters() const { return parameters_; }

 private:
  struct Function {
    FunctionFacts facts;
    int64_t valid_until = 0;
  };
  std::map<std::string, Function> functions_;
  std::set<std::string> parameters_;
};

// A subquery with three Boolean columns: whether the definitions of these functions, or of those that they call,
// mention objects that outlive a rollback, transaction-level advisory locks, or other changes to the session.
std::string session_effects_query(const std::vector<std::string>& functions);

class SessionQuery {
 public:
  struct Request {
    uint32_t kinds = 0;                  // of traces.h; trace::settings reads all settings that PostgreSQL lists
    std::vector<std::string> settings;   // read by name
    std::vector<std::string> guesses;    // custom parameters that count only if they have a value
    std::vector<std::string> functions;  // their definitions are searched for custom parameters
    std::string superuser;               // the login, if it can see settings that the current role cannot
    bool catalogs = true;                // system catalogs are readable
    bool lists_objects = false;          // all channels and prepared statements are returned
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

  uint32_t found = 0;
  std::vector<Value> values;
  std::map<std::string, FunctionFacts> functions;
  std::vector<std::string> channels;
  std::map<std::string, std::string> prepared;  // the query string of each PREPARE; empty if it is not known
  bool failed = false;
  bool denied = false;  // it failed for lack of a privilege or of a function

 private:
  Request request_;
};

}  // namespace pgdba::pool
