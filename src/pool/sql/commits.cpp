#include "pool/sql/commits.h"

#include "base/sql_lexer.h"

namespace pgdba::pool {

namespace {

sql::Token first_token(sql::Lexer& lexer) {
  sql::Token token = lexer.next();
  while (token.is(';')) token = lexer.next();
  return token;
}

// `lexer` is behind the first word of the statement.
Ending ending_of_word(const sql::Token& word, const sql::Lexer& lexer) {
  switch (word.kind == sql::Token::Kind::word ? sql::to_lower(word.text[0]) : '\0') {
    case 'c': return word.is("commit") ? Ending::commit : Ending::none;
    // EXECUTE runs whatever was prepared under that name, by a Parse also a COMMIT.
    case 'e': return word.is("end") || word.is("execute") ? Ending::commit : Ending::none;
    case 'p': return word.is("prepare") && lexer.peek().is("transaction") ? Ending::commit : Ending::none;
    case 'r': return word.is("rollback") ? Ending::rollback : Ending::none;
    case 'a': return word.is("abort") ? Ending::rollback : Ending::none;
    default: return Ending::none;
  }
}

}  // namespace

Ending ending_of_first_word(std::string_view text) {
  sql::Lexer lexer(text);
  const sql::Token word = first_token(lexer);
  return ending_of_word(word, lexer);
}

Ending ending_of(std::string_view text) {
  const size_t semicolon = text.find(';');
  if (semicolon == std::string_view::npos || semicolon + 2 >= text.size()) return ending_of_statement(text);
  sql::Lexer lexer(text);
  Ending ending = Ending::none;
  bool first = true;
  for (sql::Token word = first_token(lexer); !word.is_end(); word = first_token(lexer), first = false) {
    const Ending own = ending_of_word(word, lexer);
    // A statement that follows a ROLLBACK commits by itself.
    if (!first && (ending != Ending::none || own != Ending::none)) return Ending::commit;
    ending = own;
    while (!word.is_end() && !word.is(';')) word = lexer.next();
  }
  return lexer.ambiguous() ? Ending::commit : ending;
}

}  // namespace pgdba::pool
