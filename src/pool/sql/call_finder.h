// Distinguishes function calls from the other names before a parenthesis: keywords, tables, aliases and types.
//
// A call can begin only where the grammar expects an operand, which the preceding token shows. The few keywords that
// stand in such a place, such as ROLLUP and CONFLICT, are recognized by the clause that contains them.
// Invariant: no call in valid SQL or PL/pgSQL is missed. In doubt, a name is a call.
#pragma once

#include <array>
#include <cstdint>
#include <string_view>

#include "base/sql_lexer.h"
#include "pool/sql/traces.h"

namespace pgdba::pool {

class CallFinder {
 public:
  // `procedural`: the text is known to be PL/pgSQL, where EXECUTE takes an expression.
  explicit CallFinder(bool procedural = false) : procedural_(procedural) {}

  // Takes every token in order; `rest` is behind it. True for the parenthesis that follows the name of a called
  // function.
  bool advance(const sql::Token& token, const sql::Lexer& rest);

  // Of the call just found: false if its schema or its spelling rules out a built-in function.
  [[nodiscard]] bool may_be_builtin() const { return may_be_builtin_; }
  // The token before the last name and its qualifiers.
  [[nodiscard]] const sql::Token& before_name() const { return name_.before; }
  // The number of open parentheses and brackets.
  [[nodiscard]] size_t depth() const { return depth_; }

 private:
  // What a pair of parentheses belongs to.
  enum class Construct : uint8_t {
    other,
    prefix,  // DISTINCT ON (...), OPERATOR(...) and RETURNING WITH (...), which an operand follows
    window,
    xml_text,  // XMLPARSE and XMLSERIALIZE
    xml_root,
    xml_query,  // XMLEXISTS and XMLTABLE
    json,
    no_calls,  // the options of COPY, the parameter types of PREPARE
  };
  enum class Clause : uint8_t { other, with, group_by, window, copy, copy_options };

  // The state within one pair of parentheses.
  struct Level {
    Construct construct = Construct::other;
    Clause clause = Clause::other;
    bool inserts = false;
    bool natural = false;     // the next JOIN has no condition
    uint16_t open_cases = 0;  // CASE without END
    uint16_t open_joins = 0;  // JOIN without ON or USING
  };

  struct Name {
    sql::Token before, earlier;  // the two tokens before its first part
    bool operand = true;         // an operand was expected there
    bool quoted = false;
    bool qualified = false;
    bool in_catalog = false;  // qualified by pg_catalog
    uint16_t classes = 0;     // of a word that is not qualified
  };

  static constexpr size_t kDeepest = 48;  // from this depth on, every name that can be a function is a call

  Level& level() { return levels_[std::min(depth_, kDeepest)]; }
  [[nodiscard]] const Level& level() const { return levels_[std::min(depth_, kDeepest)]; }

  void take_name(sql::Token& token, const sql::Lexer& rest);
  void take_clause_word(const sql::Token& word, const sql::Lexer& rest);
  [[nodiscard]] bool expects_operand_after(const sql::Token& word) const;
  [[nodiscard]] bool is_local_prefix(const sql::Token& word) const;
  bool take_symbol(const sql::Token& symbol, const sql::Lexer& rest);
  bool open_parenthesis(const sql::Lexer& rest);
  [[nodiscard]] bool is_call(const sql::Lexer& rest) const;
  [[nodiscard]] bool is_keyword_in_place() const;
  [[nodiscard]] Construct construct_of_keyword(const sql::Lexer& rest) const;

  bool procedural_;
  bool executes_statement_ = false;   // EXECUTE is followed by the name of a prepared statement
  bool operand_ = true;               // the next token may begin an operand
  bool into_targets_ = false;         // PL/pgSQL allows SELECT INTO a, b f(x)
  bool conflict_may_follow_ = false;  // the last ON is in an INSERT and belongs to no join
  bool negates_operator_ = false;     // the last NOT does not begin an operand
  bool may_be_builtin_ = false;
  sql::Token before_, earlier_;  // a word that cannot be a keyword is stored as an identifier
  Name name_;
  size_t depth_ = 0;
  std::array<Level, kDeepest + 1> levels_{};
};

// Records a call under the name that PostgreSQL looks up. `name` is token.name().
void add_call(const sql::Token& token, std::string_view name, Traces& traces);

}  // namespace pgdba::pool
