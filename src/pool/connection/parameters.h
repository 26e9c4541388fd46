// What a client has SET, as it follows it from server to server.
//
// Two kinds: the tracked parameters (client_encoding, DateStyle and so on), which a server reports by itself whenever they
// change, and the settings that the session has of its own, role and session_authorization among them. A set of values is
// interned: equal sets are one object, so that "does this server fit this client" is one comparison of pointers on the hot
// path. Invariant: a client's requests reach a server only behind what makes the server's set the client's, and
// no client fails because what another one has set cannot be taken back. RESET goes back to what the startup packet said.
#pragma once

#include <array>
#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "base/sql_lexer.h"
#include "pool/sql/parser_dependence.h"

namespace pgdba::pool {

struct Setting {
  std::string name;
  std::string value;  // in the server encoding
  bool operator==(const Setting&) const = default;
};

// PostgreSQL lists no setting with a dot in its name that no extension has defined. Where a session may have some that nobody knows by
// name, this stands among its own settings, with a value that no other session has: the next one begins with a RESET ALL.
inline constexpr std::string_view kUnlisted = "";

struct ParserSettings {
  std::array<std::optional<std::string>, kParserSettings.size()> values;  // nothing: the server's default
  std::string key;                                                        // equal for equal values
  size_t hash = 0;                                                        // of the key; odd
  sql::Quoting quoting = sql::Quoting::unknown;
  void make_key();
};

struct ParameterSet {
  // One per tracked parameter, in the order of ParameterSpace::names(); empty optional: not known.
  std::vector<std::optional<std::string>> values;
  // What the session has SET beside them, by name; all others have the server's own values.
  std::vector<Setting> own;
  // Cache of ParameterSpace::parser_settings().
  mutable std::shared_ptr<const ParserSettings> parser = {};
};
using Parameters = std::shared_ptr<const ParameterSet>;

class ParameterSpace {
 public:
  // PgBouncer's five and the additional ones.
  explicit ParameterSpace(const std::vector<std::string>& more);

  [[nodiscard]] const std::vector<std::string>& names() const { return names_; }
  [[nodiscard]] std::optional<size_t> index_of(std::string_view name) const;  // without regard to case, as in PostgreSQL
  // The value that the client has set. Null: the server's default applies.
  [[nodiscard]] const std::string* value_of(const ParameterSet& set, std::string_view name) const;
  [[nodiscard]] const Parameters& empty() const { return empty_; }

  Parameters with(const Parameters& base, size_t index, std::string_view value);
  // `own` in any order; of a name that is there twice the last one counts.
  Parameters with_own(const Parameters& base, std::vector<Setting> own);
  Parameters without(const Parameters& base, std::string_view own_name);
  // `over` where it knows a value, else `base`. The session's own settings are those of `base`.
  Parameters overlay(const Parameters& base, const Parameters& over);
  // The same, but what `base` does not know stays unknown, and the session's own settings are those of both.
  Parameters overlay_known(const Parameters& base, const Parameters& over);
  // The session's own settings may have any value by now: each will be set or reset for the next client.
  Parameters in_doubt(const Parameters& base);
  // `requested`, in which the additional parameters that `server` does not report are settings like any other.
  Parameters unreported_as_own(const Parameters& server, const Parameters& requested);
  // The statements that turn `from` into `to`, one Query's text; empty when there is nothing to do. `functions`: set_config() may be called.
  // `default_role`: RESET ROLE returns to a role that may lack the privileges of the login.
  [[nodiscard]] std::string set_query(const Parameters& from, const Parameters& to, bool functions = true, bool default_role = false) const;
  // The statement that sets those of `requested` again that a RESET has taken back to the server's own values; empty when it cannot have.
  [[nodiscard]] std::string restore_query(const ParameterSet& requested, const ParameterSet& now, bool functions = true,
                                          std::string_view initial_role = "none") const;
  [[nodiscard]] const std::shared_ptr<const ParserSettings>& parser_settings(const ParameterSet& set) const;
  // Whether a server may refuse that although another one has taken it, or what runs under `from` may break it off: then its
  // answer is waited for.
  [[nodiscard]] static bool may_fail(const ParameterSet& from, const ParameterSet& to);
  // Forgets the sets that nobody holds. Called now and then.
  void sweep();
  [[nodiscard]] size_t size() const { return sets_.size(); }

  Parameters intern(ParameterSet set);

 private:
  std::vector<std::string> names_;
  std::unordered_map<std::string, Parameters> sets_;
  Parameters empty_;
};

// SQL text that means the same under any client encoding and any value of standard_conforming_strings.
std::string string_literal(std::string_view value);
std::string hex_expression(const std::string& text_expression);  // of its bytes in the server encoding
std::string decode_hex(std::string_view digits);
// Precedes a query that may run under the role's default isolation level. A serializable transaction fails on a
// standby, and a deferrable one waits for other transactions.
inline constexpr std::string_view kReadCommitted = "SET TRANSACTION ISOLATION LEVEL READ COMMITTED;";

// One statement. It is a SET, which takes no snapshot, unless only set_config() keeps the spelling.
// `quotes_all`: quote_all_identifiers may be on, under which SET respells every list.
std::string set_statement(const Setting& setting, bool local, bool functions, bool quotes_all);
// PostgreSQL can list these as the session's own.
bool ends_with_transaction(std::string_view name);
// A timeout below 100 ms, which the pooler's own statements may exceed.
bool has_short_timeout(const std::vector<Setting>& own, std::string_view name = "statement_timeout");
// What no server that speaks to this user refuses: everybody may set it, and whether a value is right depends on nothing
// that somebody may drop.
bool never_refused(std::string_view name);

// The session's own value; null: it has none.
const std::string* find_setting(const std::vector<Setting>& own, std::string_view name);

}  // namespace pgdba::pool
