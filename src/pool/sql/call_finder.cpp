#include "pool/sql/call_finder.h"

#include <algorithm>
#include <limits>

#include "pool/sql/builtin_functions.h"

namespace pgdba::pool {

using sql::Lexer;
using sql::Token;

namespace {

bool is_symbol_in(const Token& token, std::string_view symbols) {
  return token.kind == Token::Kind::symbol && symbols.find(token.text[0]) != std::string_view::npos;
}

// `rest` is behind the opening parenthesis of OPERATOR(schema.+).
bool has_operator_name(Lexer rest) {
  Token token = rest.next();
  for (; token.is_name(); token = rest.next()) {
    if (!rest.next().is('.')) return false;
  }
  if (token.is(')')) return false;
  while (is_symbol_in(token, "+-*/<>=~!@#%^&|`?")) token = rest.next();
  return token.is(')');
}

// `rest` is behind the name of a possible WITH query, and behind the parenthesis of its column list if `in_columns`.
bool has_query_definition(Lexer rest, bool in_columns) {
  Token token = rest.next();
  if (in_columns || token.is('(')) {
    if (!in_columns) token = rest.next();
    while (token.is_name() || token.is(',')) token = rest.next();
    if (!token.is(')')) return false;
    token = rest.next();
  }
  if (!token.is("as")) return false;
  token = rest.next();
  if (token.is("not")) token = rest.next();
  if (token.is("materialized")) token = rest.next();
  return token.is('(');
}

// `rest` is behind WITH.
bool has_with_list(Lexer rest, bool after_operand) {
  const Token name = rest.next();
  if (!name.is_name() || (after_operand && name.is("ordinality"))) return false;
  return name.is("recursive") || has_query_definition(rest, false);
}

// A counter that has reached its maximum stays there.
void count_up(uint16_t& count) {
  if (count != std::numeric_limits<uint16_t>::max()) ++count;
}
void count_down(uint16_t& count) {
  if (count != 0 && count != std::numeric_limits<uint16_t>::max()) --count;
}

}  // namespace

bool CallFinder::advance(const Token& token, const Lexer& rest) {
  Token stored = token;
  bool call = false;
  if (token.is_name()) {
    take_name(stored, rest);
  } else if (token.kind == Token::Kind::symbol) {
    call = take_symbol(token, rest);
  } else {
    // Up to PostgreSQL 14, a keyword can follow a number without a space. $1 is a target of INTO.
    operand_ = into_targets_ || (token.kind == Token::Kind::number && sql::is_letter(token.text.back()));
  }
  earlier_ = before_;
  before_ = stored;
  return call;
}

void CallFinder::take_name(Token& token, const Lexer& rest) {
  if (before_.is('.') && !earlier_.is('.')) {
    if (!earlier_.is_name()) name_ = {};
    name_.qualified = true;
    name_.in_catalog = earlier_.is("pg_catalog") || (earlier_.is_name() && earlier_.text == "pg_catalog");
    name_.classes = 0;
  } else {
    name_ = {.before = before_, .earlier = earlier_, .operand = operand_};
    if (token.kind == Token::Kind::word && !(before_.is(':') && earlier_.is(':')))
      name_.classes = classify_word(token.text);
  }
  name_.quoted = token.kind == Token::Kind::identifier;
  if (before_.is_end() || before_.is(';')) {
    executes_statement_ = !procedural_ && token.is_any({"execute", "explain", "create"});
    if (token.is("copy") && !is_symbol_in(rest.peek(), ":=[.")) level().clause = Clause::copy;
  }
  if ((name_.classes & word_class::reserved) != 0) into_targets_ = false;
  if ((name_.classes & word_class::clause) != 0) take_clause_word(token, rest);
  // The lexer may have joined an operator to a multibyte character.
  const bool has_operator =
      token.kind == Token::Kind::word && name_.classes == 0 && !std::ranges::all_of(token.text, sql::is_word);
  if (has_operator) name_.operand = true;
  operand_ = has_operator || (into_targets_ && !token.is("into")) || expects_operand_after(token);
  if (name_.qualified || (before_.is(':') && earlier_.is(':'))) token.kind = Token::Kind::identifier;
}

void CallFinder::take_clause_word(const Token& word, const Lexer& rest) {
  Level& here = level();
  if (word.is_any({"from", "to"})) {
    here.natural = false;
    if (here.clause == Clause::copy) here.clause = Clause::copy_options;
    if (here.clause == Clause::with && word.is("from")) here.clause = Clause::other;
  } else if (word.is_any({"select", "where", "order", "returning"})) {
    here.clause = Clause::other;
  } else if (word.is_any({"loop", "using"})) {
    if (here.clause == Clause::group_by) here.clause = Clause::other;
    if (word.is("using")) count_down(here.open_joins);
  } else if (word.is("on")) {
    conflict_may_follow_ = here.inserts && here.open_joins == 0;
    count_down(here.open_joins);
  } else if (word.is("join")) {
    if (before_.is("on") || is_symbol_in(before_, "(,=")) return;  // a function
    if (!here.natural && !before_.is("cross")) count_up(here.open_joins);
    here.natural = false;
  } else if (word.is("natural")) {
    here.natural = !rest.peek().is('(');
  } else if (word.is("not")) {
    negates_operator_ = !operand_;
  } else if (word.is("case")) {
    count_up(here.open_cases);
  } else if (word.is("end")) {
    count_down(here.open_cases);
  } else if (word.is("into")) {
    here.inserts = before_.is("insert");
    into_targets_ = !before_.is_any({"insert", "merge"});
  } else if (word.is("by")) {
    if (before_.is("group")) here.clause = Clause::group_by;
  } else if (word.is("window")) {
    here.clause = Clause::window;
  } else if (word.is("with") && has_with_list(rest, !operand_)) {
    here.clause = Clause::with;
  }
}

bool CallFinder::expects_operand_after(const Token& word) const {
  if ((name_.classes & word_class::prefix) != 0) return level().construct != Construct::json || !word.is("returning");
  if ((name_.classes & word_class::local_prefix) != 0) return is_local_prefix(word);
  if ((name_.classes & word_class::unreserved_prefix) == 0) return false;
  if (word.is("execute") && executes_statement_) return false;
  // After these tokens it is a table or a column.
  return !is_symbol_in(before_, "(,=+-<|/") &&
         !before_.is_any({"from", "join", "on", "and", "or", "like", "ilike", "where", "as", "into", "select"});
}

bool CallFinder::is_local_prefix(const Token& word) const {
  if (word.is("zone")) return before_.is("time") && !earlier_.is_any({"with", "without"});
  if (word.is("first")) return before_.is("fetch");
  switch (level().construct) {
    case Construct::window: return word.is_any({"rows", "range", "groups"});
    case Construct::xml_text: return word.is_any({"document", "content"});
    case Construct::xml_root: return word.is("version");
    case Construct::xml_query: return word.is_any({"passing", "ref", "value", "path"});
    case Construct::json: return word.is_any({"passing", "value"});
    default: return false;
  }
}

bool CallFinder::take_symbol(const Token& symbol, const Lexer& rest) {
  into_targets_ = into_targets_ && is_symbol_in(symbol, ",.$");
  operand_ = true;
  switch (symbol.text[0]) {
    case '(': return open_parenthesis(rest);
    case '[':
      ++depth_;
      level() = {};
      break;
    case ')':
    case ']':
      if (depth_ == 0) break;
      operand_ = depth_ >= kDeepest || level().construct == Construct::prefix;
      --depth_;
      break;
    case ':': operand_ = !before_.is(':'); break;
    case ';':
      depth_ = 0;
      level() = {};
      break;
    default: break;
  }
  return false;
}

bool CallFinder::open_parenthesis(const Lexer& rest) {
  const bool call = before_.is_name() && is_call(rest);
  Level inner;
  const bool parameter_types =
      before_.is_name() && name_.before.is("prepare") && (name_.earlier.is_end() || name_.earlier.is(';'));
  if (parameter_types || level().clause == Clause::copy_options || level().construct == Construct::no_calls)
    inner.construct = Construct::no_calls;
  else if (before_.kind == Token::Kind::word)
    inner.construct = construct_of_keyword(rest);
  if (call && inner.construct == Construct::window) inner.construct = Construct::other;
  if (before_.is("sets") && earlier_.is("grouping")) inner.clause = Clause::group_by;
  if (call) {
    const auto is_capital = [](char c) { return c >= 'A' && c <= 'Z'; };
    may_be_builtin_ =
        (!name_.qualified || name_.in_catalog) && (!name_.quoted || std::ranges::none_of(before_.value(), is_capital));
  }
  ++depth_;
  level() = inner;
  return call;
}

CallFinder::Construct CallFinder::construct_of_keyword(const Lexer& rest) const {
  const Token& word = before_;
  if (word.is("over") || (word.is("as") && level().clause == Clause::window)) return Construct::window;
  if (word.is("on") ? earlier_.is("distinct") : word.is("operator") && has_operator_name(rest))
    return Construct::prefix;
  if (word.is("with") && earlier_.is("returning")) return Construct::prefix;
  if (word.is("json_object")) return Construct::json;
  if ((name_.classes & word_class::column_name) == 0) return Construct::other;
  if (word.is_any({"xmlparse", "xmlserialize"})) return Construct::xml_text;
  if (word.is_any({"xmlexists", "xmltable"})) return Construct::xml_query;
  if (word.is("xmlroot")) return Construct::xml_root;
  return sql::equals_word(word.text.substr(0, 4), "json") ? Construct::json : Construct::other;
}

// `before_` is the name, and `rest` is behind the parenthesis.
bool CallFinder::is_call(const Lexer& rest) const {
  if ((name_.classes & word_class::syntax) != 0) return false;
  if (depth_ >= kDeepest) return true;
  const Level& here = level();
  if (!name_.operand || here.clause == Clause::copy_options || here.construct == Construct::no_calls) return false;
  if (name_.before.is("tablesample") && (!name_.qualified || name_.in_catalog) &&
      (name_.quoted ? before_.text == "bernoulli" || before_.text == "system"
                    : sql::equals_any_word(before_.text, {"bernoulli", "system"})))
    return false;
  if (here.clause == Clause::with && name_.before.is(',') && has_query_definition(rest, true)) return false;
  if (before_.kind != Token::Kind::word) return true;
  return !is_keyword_in_place() && !(before_.is("operator") && has_operator_name(rest));
}

// Whether the word `before_` is a keyword, although an operand could begin at its place.
bool CallFinder::is_keyword_in_place() const {
  const Token &word = before_, &before = name_.before;
  const Level& here = level();
  if (before.is_end() || before.is(';') || (here.open_cases == 0 && before.is_any({"then", "else"})))
    return word.is_any({"copy", "explain", "vacuum", "cluster", "repack", "reindex", "checkpoint", "insert", "if",
                        "elsif", "elseif", "while", "return", "perform", "assert", "execute"});
  if (word.is_any({"rollup", "cube"}))
    return here.clause == Clause::group_by &&
           (is_symbol_in(before, ",(") || (before.is("by") && name_.earlier.is("group")) ||
            (before.is_any({"all", "distinct"}) && name_.earlier.is("by")));
  if (before.is("on")) return word.is("conflict") && conflict_may_follow_;
  if (before.is("fetch")) return word.is_any({"first", "next", "absolute", "relative", "forward", "backward"});
  if (before.is("return")) return word.is_any({"next", "query"}) && !executes_statement_;
  if (before.is("to")) return word.is("second") && name_.earlier.is_any({"day", "hour", "minute"});
  if (before.is("not")) return word.is_any({"ilike", "materialized"}) && negates_operator_;
  switch (here.construct) {
    case Construct::window: return before.is('(') && word.is_any({"rows", "range", "groups"});
    case Construct::xml_text: return before.is('(') && word.is_any({"document", "content"});
    case Construct::xml_root: return before.is(',') && word.is("version");
    case Construct::xml_query: return before.is("by") && word.is_any({"ref", "value"});
    default: return false;
  }
}

void add_call(const Token& token, std::string_view name, Traces& traces) {
  constexpr size_t kLongestName = 63;  // NAMEDATALEN - 1; where another name is truncated depends on the encoding
  const bool ascii = std::ranges::all_of(name, [](char c) { return static_cast<unsigned char>(c) < 0x80; });
  traces.call(ascii ? name.substr(0, kLongestName) : name);
  if (ascii || token.kind != Token::Kind::word) return;
  // Punctuation in a word is the second byte of a character, or an operator before the name.
  for (size_t at = 0; at + 1 < name.size(); ++at) {
    if (!sql::is_word(name[at]) && traces.functions.size() < Traces::kMostFunctions) traces.call(name.substr(at + 1));
  }
}

}  // namespace pgdba::pool
