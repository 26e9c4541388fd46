// The channels and SQL-level prepared statements of a pinned session, as commands that create them again.
//
// Invariant: a command is repeated only under the settings with which PostgreSQL first parsed it.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>

namespace pgdba::pool {

class SessionQuery;

class SessionObjects {
 public:
  // `settings` is ParserSettings::hash of the transaction that the query follows, or 0 if they changed within it.
  void update(const SessionQuery& query, size_t settings);
  [[nodiscard]] bool has_statement(const std::string& name) const;
  // The text of a Query. Nothing: the objects that cause these pins cannot be created again.
  [[nodiscard]] std::optional<std::string> commands(uint32_t pins, size_t settings) const;

 private:
  struct Object {
    std::string command;  // empty: not known
    size_t settings = 0;
  };
  using Objects = std::map<std::string, Object>;
  static void replace(Objects& objects, Objects current);

  Objects channels_, statements_;
};

}  // namespace pgdba::pool
