#include "pool/sql/do_block.h"

#include <string>
#include <vector>

#include "pool/sql/builtin_functions.h"
#include "pool/sql/call_finder.h"

namespace pgdba::pool {

using sql::Lexer;
using sql::Token;

namespace {

class DoBlockReader {
 public:
  explicit DoBlockReader(Traces& traces) : traces_(traces) {}

  void read_plpgsql(std::string_view body, sql::Quoting quoting) {
    Lexer lexer(body, Lexer::Strings::standard, quoting);
    CallFinder calls(true);
    std::vector<Token> literals;
    bool in_message = false;
    for (Token before, token = lexer.next(); !token.is_end(); before = token, token = lexer.next()) {
      if (calls.advance(token, lexer) && read_call(before, calls.may_be_builtin())) in_message = false;
      if (token.is(';')) in_message = false;
      if (token.kind == Token::Kind::string && !in_message) literals.push_back(token);
      if (token.is_name() && before.is_any({"set", "session"})) guess_parameter(token, lexer);
      if (token.kind != Token::Kind::word || before.is('.')) continue;
      if (token.is_any({"create", "alter", "execute"})) traces_.kinds |= trace::creates;
      if (token.is_any({"create", "execute"})) runs_literals_ = true;
      if (!before.is(';') && !before.is_any({"begin", "then", "else", "loop"})) continue;
      const Token next = lexer.peek();
      const bool assignment = next.kind == Token::Kind::symbol;
      if (token.is("raise") && !assignment) in_message = !next.is_any({"end", "else", "when"});
      if (token.is("do")) runs_literals_ = true;
      if (token.is("reset") && next.is_name()) reset_all();
      if (token.is("load") && next.kind == Token::Kind::string) traces_.kinds |= trace::library;
    }
    if (lexer.ambiguous() && quoting == sql::Quoting::unknown) return read_words(lower(body));
    for (const Token& literal : literals) {
      const std::string text = lower(literal.value());
      traces_.guess_within(text);
      if (runs_literals_) read_words(text);
    }
  }

  // Ignores quoting: the text is in another language, or is a fragment of a statement. It is in lower case.
  void read_words(std::string_view text) {
    std::string_view before;
    size_t before_end = 0;
    for (size_t at = 0, end = 0; at < text.size(); at = end + 1) {
      for (end = at; end < text.size() && (sql::is_word(text[end]) || text[end] == '.');) ++end;
      const std::string_view word = text.substr(at, end - at);
      if (word.empty()) continue;
      const bool follows_word = !before.empty() && text.find_first_not_of(' ', before_end) == at;
      read_word(word, follows_word ? before : std::string_view(), text.substr(end));
      if (before == "set" || before == "session" || (at > 0 && text[at - 1] == '\'')) traces_.guess(word);
      before = word;
      before_end = end;
    }
  }

 private:
  // True if the function may run or interpret its arguments.
  bool read_call(const Token& token, bool may_be_builtin) {
    const std::string name = token.name();
    const uint16_t classes = may_be_builtin ? classify_word(name) : 0;
    if ((classes & word_class::stateless) != 0) return false;
    read_function_name(name);
    add_call(token, name, traces_);
    const bool takes_data = (classes & (word_class::writing | word_class::unrepeatable)) != 0 ||
                            (may_be_builtin && (name == "nextval" || name == "set_config"));
    runs_literals_ = runs_literals_ || !takes_data;
    return true;
  }

  // `before` is the preceding word if only spaces are in between.
  void read_word(std::string_view word, std::string_view before, std::string_view rest) {
    read_function_name(word);
    if (word == "create" || word == "alter" || word == "execute") traces_.kinds |= trace::creates;
    const bool expects_operand = before.empty() || (classify_word(before) & word_class::any_prefix) != 0;
    const bool called = rest.starts_with('(') || (expects_operand && trim(rest).starts_with('('));
    if (called && !is_stateless_builtin(word)) traces_.call(word.substr(word.rfind('.') + 1));
    if (!before.empty() && !sql::equals_any_word(before, {"begin", "then", "else", "loop"})) return;
    if (word == "reset") reset_all();
    if (word != "load") return;
    const Token next = Lexer(rest).next();
    // In another language, the quote can be escaped or can end the string.
    if (next.kind == Token::Kind::string || next.kind == Token::Kind::identifier || next.is('\\') || next.is('%') ||
        next.is_end())
      traces_.kinds |= trace::library;
  }

  void read_function_name(std::string_view name) {
    if (name.find("advisory") != std::string_view::npos) traces_.kinds |= trace::lock;
    if (name.ends_with("lastval") || name.ends_with("currval")) traces_.kinds |= trace::sequence;
    if (name.ends_with("setseed")) traces_.kinds |= trace::seed;
    const uint16_t classes = classify_word(name.substr(name.rfind('.') + 1));
    if ((classes & (word_class::holding | word_class::creates_slot)) != 0) traces_.kinds |= trace::resource;
  }

  void guess_parameter(const Token& first, Lexer rest) {
    std::string name = first.value();
    while (rest.next().is('.')) name += '.' + rest.next().value();
    traces_.guess(name);
  }

  void reset_all() {
    traces_.kinds |= trace::resets;
    traces_.reset_names.emplace_back("all");
  }

  Traces& traces_;
  bool runs_literals_ = false;  // the body has EXECUTE, or passes text to something that may have it
};

}  // namespace

void read_do_block(Lexer rest, sql::Quoting quoting, Traces& traces) {
  traces.kinds |= trace::settings | trace::temporary | trace::channel | trace::cursor | trace::prepared |
                  trace::function | trace::parsing;
  std::string body;
  bool plpgsql = true;
  for (Token token = rest.next(); !token.is_end() && !token.is(';'); token = rest.next()) {
    if (token.is("language"))
      plpgsql = rest.next().name() == "plpgsql";
    else if (token.kind == Token::Kind::string)
      body = token.value();
  }
  DoBlockReader reader(traces);
  if (plpgsql)
    reader.read_plpgsql(body, quoting);
  else
    reader.read_words(lower(body));
}

}  // namespace pgdba::pool
