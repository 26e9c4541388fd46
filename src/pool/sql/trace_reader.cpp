// Reads a text token by token, for the few texts that the filter in traces.cpp cannot rule out.
#include <algorithm>
#include <array>
#include <utility>

#include "base/sql_lexer.h"
#include "pool/sql/builtin_functions.h"
#include "pool/sql/call_finder.h"
#include "pool/sql/do_block.h"
#include "pool/sql/parser_dependence.h"
#include "pool/sql/traces.h"

namespace pgdba::pool {

namespace {

using sql::Lexer;
using sql::Token;

// Whether the text has pg_temp where a qualified name, or a list of names, has its schema.
bool is_temporary_name(std::string_view text) {
  constexpr std::string_view kSchema = "pg_temp";
  for (size_t at = text.find(kSchema); at != std::string_view::npos; at = text.find(kSchema, at + 1)) {
    const size_t before = at == 0 ? std::string_view::npos : text.find_last_not_of("\" \t\n", at - 1);
    if (before == std::string_view::npos || std::string_view(",.{(").find(text[before]) != std::string_view::npos)
      return true;
  }
  return false;
}

bool begins_with_word(std::string_view text, std::string_view prefix) {
  return sql::equals_word(text.substr(0, prefix.size()), prefix);
}

bool is_object_identifier_type(std::string_view name) {
  return begins_with_word(name, "reg") &&
         sql::equals_any_word(name.substr(3), {"class", "collation", "config", "dictionary", "namespace", "oper",
                                               "operator", "proc", "procedure", "type"});
}

// Built-in functions that look up an object by a name in an argument.
bool takes_object_name(std::string_view function) {
  return sql::equals_any_word(function, {"nextval", "currval", "setval"}) || function.starts_with("to_reg") ||
         (function.starts_with("pg_") && function != "pg_notify" && function != "pg_logical_emit_message") ||
         (function.starts_with("has_") && function.ends_with("_privilege"));
}

// `arguments` is behind the opening parenthesis. `temporary` is the third argument; a copy inherits it by default.
bool may_create_temporary_slot(std::string_view function, Lexer arguments) {
  size_t position = 1;
  bool begins = true;
  int depth = 0;
  for (Token token = arguments.next(); !token.is_end() && (depth > 0 || !token.is(')')); token = arguments.next()) {
    if (token.is('(') || token.is('[')) ++depth;
    if (token.is(')') || token.is(']')) --depth;
    if (std::exchange(begins, depth == 0 && token.is(','))) {
      Lexer ahead = arguments;
      const Token first = ahead.next(), second = ahead.next();
      const bool named = (first.is('=') && second.is('>')) || (first.is(':') && second.is('='));
      if (named && token.name() == "temporary") {
        const Token value = ahead.next(), end = ahead.next();
        return !value.is("false") || !(end.is(',') || end.is(')'));
      }
      if (!named && position == 3) return !token.is("false") || !(first.is(',') || first.is(')'));
    }
    if (begins) ++position;
  }
  return position > 1 && function.starts_with("pg_copy_");
}

class Reading {
 public:
  Reading(std::string_view text, Lexer::Strings strings, sql::Quoting quoting)
      : lexer_(text, strings, quoting), size_(text.size()), quoting_(quoting) {}

  [[nodiscard]] bool ambiguous() const { return lexer_.ambiguous(); }

  Traces read() {
    bool begins = true;
    for (Token token = lexer_.next(); !token.is_end(); earlier_ = before_, before_ = token, token = lexer_.next()) {
      if (calls_.advance(token, lexer_)) function(before_);
      if (token.is(';')) {
        begins = true;
        statement_ = {};
        continue;
      }
      if (begins) ++statements_;
      if (begins && token.kind == Token::Kind::word) first_word(token);
      if (token.is_name()) any_name(token);
      if (token.kind == Token::Kind::word && !before_.is('.')) keyword(token);
      if (token.kind == Token::Kind::string) token.verbatim ? literal(token.text) : literal(token.value());
      if (token.is(')') && calls_.depth() < statement_.name_argument_depth) statement_.name_argument_depth = 0;
      begins = false;
    }
    for (Reset& reset : found_.resets) reset.alone = statements_ == 1;
    return std::move(found_);
  }

 private:
  struct StatementState {
    bool query = false;              // its remaining words cannot be commands
    bool updates = false;            // it has the word UPDATE
    bool declares = false;           // it is a DECLARE
    bool sets_path = false;          // its remaining literals may be values of search_path
    bool casts_name = false;         // it names regclass or a similar type
    bool temporary_name = false;     // a literal could be the name of a temporary object
    size_t name_argument_depth = 0;  // of the open call whose arguments are names of objects
  };

  void first_word(const Token& word) {
    statement_.query = word.is_any({"select", "insert", "update", "delete", "merge", "with", "values", "copy", "call"});
    if (statement_.query) return;
    const Token next = lexer_.peek();
    if (next.is(':') || next.is('=') || next.is('[') || next.is('.')) return;  // an assignment in PL/pgSQL
    statement_.declares = word.is("declare");
    if (word.is_any({"prepare", "deallocate"})) statement_name();
    if (word.is_any({"discard", "deallocate"})) found_.kinds |= trace::deallocates;
    if (word.is_any({"set", "reset"})) ++set_commands_;
    if (word.is("set"))
      set();
    else if (word.is("reset"))
      reset();
    else if (word.is("listen"))
      pin(trace::channel);
    else if (word.is("load"))
      pin(next.kind == Token::Kind::string || next.is('%') || next.is_end() ? trace::library : 0U);
    else if (word.is("prepare"))
      pin(next.is("transaction") ? 0U : trace::prepared);
    else if (word.is("discard"))
      discard();
    else if (word.is_any({"unlisten", "close", "deallocate"}))
      found_.kinds |= trace::releases;
    else if (word.is("do"))
      read_do_block(lexer_, quoting_, found_);
    else if (word.is_any({"drop", "alter", "create"}))
      definition(word.text);
  }

  // `ahead` is before the TO, the equals sign or the comma.
  void read_only_value(Lexer ahead) {
    ahead.next();
    if (!sql::equals_any_word(ahead.next().text, {"on", "true", "yes", "1", "default"}))
      found_.kinds |= trace::writable;
  }

  void statement_name() {
    Lexer ahead = lexer_;
    Token name = ahead.next();
    if (name.is("prepare") && ahead.peek().is_name()) name = ahead.next();
    if (name.is_name()) found_.statements.push_back(name.name());
  }

  void pin(uint32_t kind) {
    found_.kinds |= kind;
    found_.pins |= kind;
  }

  void definition(std::string_view word) {
    if (lexer_.peek().is("database"))
      database(iequals(word, "create"));
    else if (iequals(word, "drop"))
      found_.kinds |= trace::releases;
  }

  void literal(std::string_view text) {
    found_.guess_within(text);
    const auto same = [](char c, char wanted) { return sql::to_lower(c) == wanted; };
    if (text.find('_') == std::string_view::npos ||
        std::ranges::search(text, std::string_view("pg_temp"), same).empty())
      return;
    statement_.temporary_name = statement_.temporary_name || is_temporary_name(lower(text));
    if (statement_.sets_path || statement_.name_argument_depth != 0 ||
        (statement_.casts_name && statement_.temporary_name))
      found_.kinds |= trace::temporary;
  }

  // The one that is made, dropped or changed; its new name; the template.
  void database(bool create) {
    found_.kinds |= trace::database;
    Lexer ahead = lexer_;
    ahead.next();
    Token name = ahead.next();
    if (name.is("if") && ahead.next().is("exists")) name = ahead.next();
    found_.databases.push_back(name.name());
    if (!create && ahead.next().is("rename") && ahead.next().is("to")) found_.databases.push_back(ahead.next().name());
    if (create) {
      for (name = {Token::Kind::word, "template1"}; ahead.peek().kind != Token::Kind::end && !ahead.peek().is(';');) {
        if (!ahead.next().is("template")) continue;
        name = ahead.next();
        if (name.is('=')) name = ahead.next();
      }
      found_.databases.push_back(name.name());
    }
  }

  void name(std::string setting) {
    if (setting == "seed") return pin(trace::seed);
    found_.kinds |= parser_kinds(setting);
    found_.kinds |= trace::setting;
    if (is_identity(setting))
      found_.settings.insert(found_.settings.end(), {"session_authorization", "role"});
    else
      found_.settings.push_back(std::move(setting));
  }

  // The setting that SET means by these words; empty: none of the session. In front of a dot no word is a keyword.
  static std::string setting_of(const Token& token, Lexer& ahead) {
    if (!token.is_name()) return {};
    std::string whole = lower(token.value());
    if (const Token next = ahead.peek(); !next.is('.')) {
      if (token.is("transaction") || token.is("constraints")) return {};
      if (token.is("authorization")) return "session_authorization";
      if (token.is("time") && next.is("zone")) {
        ahead.next();
        return "timezone";
      }
      if (token.is("xml") && next.is("option")) return "xmloption";
      if (token.is("names")) return "client_encoding";
      if (token.is("schema")) return "search_path";
    }
    while (ahead.peek().is('.')) {
      ahead.next();
      whole += '.' + lower(ahead.next().value());
    }
    return whole;
  }

  void goes_back(std::string setting) {
    found_.kinds |= trace::resets;
    found_.kinds |= parser_kinds(setting);
    found_.reset_names.push_back(std::move(setting));
  }

  // `ahead` is behind the command's last token.
  void reset_command(Reset reset, const Lexer& ahead) {
    if (!reset.local) found_.kinds |= trace::resets;
    found_.kinds |= parser_kinds(reset.name);
    if (const Token next = ahead.peek(); !next.is_end() && !next.is(';')) return goes_back(std::move(reset.name));
    found_.kinds |= trace::defaults;
    reset.ordinal = set_commands_;
    reset.end = size_ - ahead.remaining();
    found_.resets.push_back(std::move(reset));
  }

  void discard() {
    found_.kinds |= trace::releases;
    Lexer ahead = lexer_;
    if (ahead.next().is("all")) reset_command({.name = "all", .discards = true}, ahead);
  }

  void reset() {
    Lexer ahead = lexer_;
    Token token = ahead.next();
    if (token.is("session") && ahead.peek().is("authorization")) token = ahead.next();
    std::string setting = setting_of(token, ahead);
    reset_command({.name = std::move(setting)}, ahead);
  }

  void set() {
    Lexer ahead = lexer_;
    Token token = ahead.next();
    bool local = false;
    for (; (token.is("local") || token.is("session")) && !ahead.peek().is('.'); token = ahead.next())
      local = local || token.is("local");
    std::string setting = setting_of(token, ahead);
    statement_.sets_path = setting == "search_path";
    if (local && moves_names(setting)) found_.kinds |= trace::path;
    found_.kinds |= parser_kinds(setting);
    if (setting.ends_with("transaction_read_only")) read_only_value(ahead);
    if (setting.empty()) return;
    if (setting == "characteristics" && !local) {
      for (const char* each : {"isolation", "read_only", "deferrable"})
        name(std::string("default_transaction_") + each);
      return;
    }
    if (token.is("names") && (ahead.peek().is_end() || ahead.peek().is(';')))  // the default encoding
      return reset_command({.name = std::move(setting), .local = local}, ahead);
    Token value = ahead.next();
    if (value.is("to") || value.is('=')) value = ahead.next();
    // "SET x TO DEFAULT" is a RESET.
    if (value.is("default") || (setting == "timezone" && value.is("local")))
      reset_command({.name = std::move(setting), .local = local}, ahead);
    else if (!local || setting == "seed")
      name(std::move(setting));
  }

  [[nodiscard]] bool drops_on_commit() const {
    Lexer ahead = lexer_;
    for (Token token = ahead.next(); !token.is_end() && !token.is(';'); token = ahead.next()) {
      if (token.is("commit") && ahead.peek().is("drop")) return true;
    }
    return false;
  }

  // Quoted or not.
  void any_name(const Token& token) {
    if (is_object_identifier_type(token.text)) {
      statement_.casts_name = true;
      if (statement_.temporary_name) found_.kinds |= trace::temporary;
    } else if (begins_with_word(token.text, "pg_temp")) {
      const bool schema = token.text.find_first_not_of("_0123456789", 7) == std::string_view::npos;
      if (schema && (lexer_.peek().is('.') || statement_.sets_path || before_.is("schema")))
        found_.kinds |= trace::temporary;
    } else if (sql::equals_word(token.text, "search_path")) {
      if (!statement_.query && before_.is("set")) statement_.sets_path = true;
    } else if (sql::equals_word(token.text, "pg_settings") && is_update_target(calls_.before_name())) {
      found_.kinds |= trace::settings | parser_kinds("all");
      statement_.sets_path = true;
    }
  }

  // `before` precedes the name of a table.
  [[nodiscard]] bool is_update_target(const Token& before) const {
    return statement_.updates && (before.is_any({"update", "only"}) || before.is('('));
  }

  // A word that is neither quoted nor qualified.
  void keyword(const Token& word) {
    if (word.is_any({"temp", "temporary"})) {
      if (!begins_temporary_object()) return;
      found_.kinds |= trace::temporary;
      if (!drops_on_commit()) pin(trace::temporary);
    } else if (word.is("insert")) {
      if (before_.is("then") || lexer_.peek().is("into")) found_.kinds |= trace::draws;
    } else if (word.is("update")) {
      statement_.updates = true;
    } else if (word.is("loop")) {
      statement_.query = false;  // FOR r IN SELECT ... LOOP
    } else if (!statement_.query) {
      command_word(word);
    }
    if (calls_.depth() == 0 && word.is_any({"select", "insert", "update", "delete", "values"})) statement_.query = true;
  }

  void command_word(const Token& word) {
    if (word.is("write") && before_.is("read")) {
      found_.kinds |= trace::writable;
    } else if (calls_.depth() != 0) {
      return;
    } else if (word.is("create")) {
      found_.kinds |= trace::creates;
    } else if (word.is("execute")) {
      if (before_.is(',') || before_.is_any({"grant", "revoke", "column", "add", "table"})) return;
      found_.kinds |= trace::executes;
      statement_name();
    } else if (word.is("hold") && statement_.declares && before_.is("with") && !earlier_.is("for")) {
      pin(trace::cursor);
    }
  }

  // The current word is TEMP or TEMPORARY, which can also be the name of a table or column.
  [[nodiscard]] bool begins_temporary_object() const {
    const bool scoped = before_.is_any({"local", "global"});
    const Token& command = scoped ? earlier_ : before_;
    if (!command.is_any({"create", "replace", "into"}) || (!scoped && earlier_.is_any({"insert", "merge"})))
      return false;
    const Token next = lexer_.peek();
    if (command.is("replace")) return next.is_any({"view", "recursive"});
    return next.kind == Token::Kind::identifier || next.is("table") ||
           (next.kind == Token::Kind::word && (classify_word(next.text) & word_class::reserved) == 0);
  }

  // The lexer is behind the opening parenthesis.
  void function(const Token& token) {
    const std::string word = token.name();
    if (word == "dblink_connect" || word == "dblink_connect_u") pin(trace::resource);
    if (!calls_.may_be_builtin()) return add_call(token, word, found_);
    if (statement_.name_argument_depth == 0 && takes_object_name(word)) statement_.name_argument_depth = calls_.depth();
    const uint16_t classes = classify_word(word);
    if ((classes & word_class::stateless) != 0) return;
    if ((classes & word_class::holding) != 0) return pin(trace::resource);
    if ((classes & word_class::creates_slot) != 0 && may_create_temporary_slot(word, lexer_)) pin(trace::resource);
    if (word == "set_config")
      set_config();
    else if (sql::equals_any_word(word, {"currval", "lastval"}))
      found_.kinds |= trace::sequence;
    else if (sql::equals_any_word(word, {"pg_cancel_backend", "pg_terminate_backend"}))
      found_.kinds |= trace::signals;
    else if (word == "nextval")
      found_.kinds |= trace::draws;
    else if (word == "pg_export_snapshot")
      found_.kinds |= trace::snapshot;
    else if (word == "setseed")
      pin(trace::seed);
    else if (sql::equals_any_word(word, {"pg_advisory_lock", "pg_advisory_lock_shared", "pg_try_advisory_lock",
                                         "pg_try_advisory_lock_shared"}))
      pin(trace::lock);
    else if (sql::equals_any_word(word, {"pg_advisory_unlock", "pg_advisory_unlock_shared", "pg_advisory_unlock_all"}))
      found_.kinds |= trace::releases;
    else if ((classes & word_class::writing) != 0)
      found_.kinds |= trace::writes;
    else if ((classes & word_class::unrepeatable) != 0)
      found_.kinds |= trace::unrepeatable;
    else
      add_call(token, word, found_);
  }

  // set_config(name, value, is_local)
  void set_config() {
    Lexer ahead = lexer_;
    const Token setting = ahead.next();
    const bool named = setting.kind == Token::Kind::string && setting.verbatim && ahead.peek().is(',');
    if (statement_.name_argument_depth == 0 && (!named || sql::equals_word(setting.text, "search_path")))
      statement_.name_argument_depth = calls_.depth();
    Lexer value = ahead;
    value.next();
    if (lower(setting.text).ends_with("transaction_read_only")) read_only_value(ahead);
    const bool resets = value.next().is("null");
    int depth = setting.is('(') ? 2 : 1;
    Token last = setting, before_last;
    for (Token token = ahead.next(); token.kind != Token::Kind::end; token = ahead.next()) {
      if (token.is('(')) ++depth;
      if (token.is(')') && --depth == 0) break;
      before_last = last;
      last = token;
    }
    if (last.is("true") && before_last.is(',')) {  // not the end of an expression
      if (!named || moves_names(lower(setting.text))) found_.kinds |= trace::path;
      if (named) found_.kinds |= parser_kinds(lower(setting.text));
      if (!named && !is_bound_or_custom_name(lexer_)) found_.kinds |= trace::parsing;
      return;
    }
    if (!named) {
      found_.kinds |= trace::settings | parser_kinds("all");
      return;
    }
    if (resets) goes_back(lower(setting.text));
    name(lower(setting.text));
  }

  Lexer lexer_;
  size_t size_;
  sql::Quoting quoting_;
  size_t statements_ = 0, set_commands_ = 0;
  Traces found_;
  CallFinder calls_;
  Token before_, earlier_;  // the two tokens before the current one
  StatementState statement_;
};

void add_reading(Traces& traces, std::string_view text, Lexer::Strings strings) {
  const Traces other = Reading(text, strings, sql::Quoting::unknown).read();
  traces.add(other);
  traces.statements.insert(traces.statements.end(), other.statements.begin(), other.statements.end());
}

// The text as in client encodings such as SJIS, where the second byte of a character can be a backslash.
std::string without_second_byte_backslashes(std::string_view text) {
  std::string masked(text);
  for (size_t at = 0; at + 1 < masked.size(); ++at) {
    if (static_cast<unsigned char>(masked[at]) >= 0x80 && masked[++at] == '\\') masked[at] = '_';
  }
  return masked;
}

}  // namespace

Traces traces_of(std::string_view text, bool cut, sql::Quoting quoting) {
  Reading standard(text, Lexer::Strings::standard, quoting);
  Traces traces = standard.read();
  const bool ambiguous = standard.ambiguous() && quoting == sql::Quoting::unknown;
  if (!cut && !ambiguous) return traces;
  for (const Reset& reset : std::exchange(traces.resets, {})) traces.reset_names.push_back(reset.name);
  if (ambiguous) add_reading(traces, text, Lexer::Strings::escapes);
  const auto may_be_one_character = [](char first, char second) {
    return static_cast<unsigned char>(first) >= 0x80 && second == '\\';
  };
  if (ambiguous && std::ranges::adjacent_find(text, may_be_one_character) != text.end()) {
    const std::string masked = without_second_byte_backslashes(text);
    add_reading(traces, masked, Lexer::Strings::standard);
    add_reading(traces, masked, Lexer::Strings::escapes);
    traces.kinds |= trace::anything;  // the encodings differ in which bytes begin a character
  }
  if ((traces.kinds & trace::setting) != 0) traces.kinds |= trace::listed;
  traces.ambiguous = !cut;
  if (cut) traces.kinds |= trace::anything;
  if (cut) traces.databases.clear();  // half a name may be another database's
  return traces;
}

std::string deallocated_name(std::string_view text) {
  Lexer lexer(text);
  if (!lexer.next().is("deallocate")) return {};
  Token name = lexer.next();
  if (name.is("prepare") && lexer.peek().is_name()) name = lexer.next();
  Token end = lexer.next();
  if (end.is(';')) end = lexer.next();
  return !name.is_name() || name.is("all") || end.kind != Token::Kind::end ? std::string() : name.name();
}

}  // namespace pgdba::pool
