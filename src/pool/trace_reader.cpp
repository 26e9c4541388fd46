// Reads a text token by token, for the few texts that the filter in traces.cpp cannot rule out.
#include <algorithm>
#include <array>
#include <utility>

#include "base/sql_lexer.h"
#include "pool/builtin_functions.h"
#include "pool/parameters.h"
#include "pool/traces.h"

namespace pgdba::pool {

namespace {

using sql::is_word;
using sql::Lexer;
using sql::Token;

bool is_one_of(std::string_view word, std::initializer_list<std::string_view> words) {
  return std::ranges::any_of(words, [&](std::string_view each) { return iequals(word, each); });
}

bool is_keyword(const Token& token, std::initializer_list<std::string_view> words) {
  return token.kind == Token::Kind::word && is_one_of(token.text, words);
}

class Reading {
 public:
  Reading(std::string_view text, Lexer::Strings strings) : lexer_(text, strings), size_(text.size()) {}

  [[nodiscard]] bool ambiguous() const { return lexer_.ambiguous(); }

  Traces read() {
    bool begins = true;
    for (Token token = lexer_.next(); !token.is_end(); earlier_ = before_, before_ = token, token = lexer_.next()) {
      if (token.is(';')) {
        begins = true;
        continue;
      }
      if (begins) ++statements_;
      if (begins && token.kind == Token::Kind::word) first_word(token.text);
      if (token.is_name()) any_word(token, before_);
      if (token.is_name() && !begins && lexer_.peek().is('(')) function(token);
      if (token.kind == Token::Kind::string) token.verbatim ? literal(token.text) : literal(token.value());
      if (token.is('(') && is_keyword(before_, {"on", "operator"})) call_may_follow_parenthesis_ = true;
      if (token.is_name() && !before_.is('.')) qualified_after_ = before_;
      begins = false;
    }
    for (Reset& reset : found_.resets) reset.alone = statements_ == 1;
    return std::move(found_);
  }

 private:
  void first_word(std::string_view word) {
    const auto is = [&](std::string_view which) { return iequals(word, which); };
    in_declare_ = is("declare");
    in_update_ = false;
    if (is("prepare") || is("deallocate")) statement_name();
    if (is("discard") || is("deallocate")) found_.kinds |= trace::deallocates;
    if (is("set") || is("reset")) ++set_commands_;
    if (is("set"))
      set();
    else if (is("reset"))
      reset();
    else if (is("listen"))
      pin(trace::channel);
    else if (is("load"))
      pin(trace::library);
    else if (is("prepare"))
      pin(lexer_.peek().is("transaction") ? 0U : trace::prepared);
    else if (is("discard"))
      discard();
    else if (is("unlisten") || is("close") || is("deallocate"))
      found_.kinds |= trace::releases;
    else if (is("do"))
      block();
    else if (is("drop") || is("alter") || is("create"))
      definition(word);
  }

  // `ahead` is before the TO, the equals sign or the comma.
  void read_only_value(Lexer ahead) {
    ahead.next();
    if (!is_one_of(ahead.next().text, {"on", "true", "yes", "1", "default"})) found_.kinds |= trace::writable;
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
    if (text.find("pg_temp") != std::string_view::npos) found_.kinds |= trace::temporary;
    found_.guess_within(text);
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

  // Its body is a literal, and may hold any statement.
  void block() {
    found_.kinds |=
        trace::settings | trace::temporary | trace::channel | trace::cursor | trace::prepared | trace::function;
    Lexer ahead = lexer_;
    for (Token token = ahead.next(); token.kind != Token::Kind::end && !token.is(';'); token = ahead.next()) {
      if (token.kind == Token::Kind::string) body(lower(token.value()));
    }
  }

  // Word by word, whatever is quoted: it may be the text of an EXECUTE.
  void body(std::string_view text) {
    std::string_view before;
    for (size_t at = 0, end = 0; at < text.size(); at = end + 1) {
      for (end = at; end < text.size() && (is_word(text[end]) || text[end] == '.');) ++end;
      const std::string_view word = text.substr(at, end - at);
      if (word.empty()) continue;
      if (word.find("advisory") != std::string_view::npos) found_.kinds |= trace::lock;
      if (word.ends_with("lastval") || word.ends_with("currval")) found_.kinds |= trace::sequence;
      if (word.ends_with("setseed")) found_.kinds |= trace::seed;
      if (text.substr(end).starts_with('(') && !is_stateless_builtin(word))
        found_.call(word.substr(word.rfind('.') + 1));
      if (word == "reset") goes_back("all");
      if (word == "load" && text.substr(end).starts_with(" '")) found_.kinds |= trace::library;
      if (before == "set" || before == "session" || (at > 0 && text[at - 1] == '\'')) found_.guess(word);
      before = word;
    }
  }

  void name(std::string setting) {
    if (setting == "seed") return pin(trace::seed);
    if (is_read_by_parser(setting)) found_.kinds |= trace::parser;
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
    if (setting == "all" || is_read_by_parser(setting)) found_.kinds |= trace::parser;
    found_.reset_names.push_back(std::move(setting));
  }

  // `ahead` is behind the command's last token.
  void reset_command(Reset reset, const Lexer& ahead) {
    if (!reset.local) found_.kinds |= trace::resets;
    if (reset.name == "all" || is_read_by_parser(reset.name)) found_.kinds |= trace::parser;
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
    if (local && moves_names(setting)) found_.kinds |= trace::path;
    if (is_read_by_parser(setting)) found_.kinds |= trace::parser;
    if (setting.ends_with("transaction_read_only")) read_only_value(ahead);
    if (setting.empty()) return;
    if (setting == "characteristics" && !local) {
      for (const char* each : {"isolation", "read_only", "deferrable"})
        name(std::string("default_transaction_") + each);
      return;
    }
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

  void any_word(const Token& token, const Token& before) {
    const std::string_view word = token.text;
    if (iequals(word, "temp") || iequals(word, "temporary")) {
      const Token next = lexer_.peek();
      // "INSERT INTO temp VALUES" has a table of that name.
      const bool kind_of_table =
          is_keyword(before, {"create", "replace", "local", "global", "into"}) && next.is_name() &&
          !is_one_of(next.text, {"values", "select", "default", "overriding", "with", "from", "as"});
      if (kind_of_table) found_.kinds |= trace::temporary;
      if (kind_of_table && !drops_on_commit()) pin(trace::temporary);
    } else if (iequals(word, "pg_temp")) {
      found_.kinds |= trace::temporary;
    } else if (token.is("insert")) {
      found_.kinds |= trace::draws;
    } else if (token.is("write") && before.is("read")) {
      found_.kinds |= trace::writable;
    } else if (iequals(word, "create")) {
      found_.kinds |= trace::creates;
    } else if (iequals(word, "execute")) {
      found_.kinds |= trace::executes;
      if (!before.is("grant") && !before.is("revoke")) statement_name();
    } else if (iequals(word, "update")) {
      in_update_ = true;
    } else if (in_update_ && iequals(word, "pg_settings")) {
      found_.kinds |= trace::settings;
    } else if (iequals(word, "hold") && in_declare_ && before.is("with")) {
      pin(trace::cursor);
    }
  }

  // False if the name before a parenthesis is a table, an alias, a type or a keyword that is not reserved.
  [[nodiscard]] bool is_call(const Token& token) const {
    if (before_.is('.')) return !is_keyword(qualified_after_, {"into", "table", "references", "copy"});
    if (before_.is(')')) return call_may_follow_parenthesis_ && !is_keyword(token, {"over", "filter"});
    if (is_keyword(before_, {"into", "as", "table", "exists", "references", "copy", "with", "recursive", "prepare"}))
      return false;
    if (before_.is(':') && earlier_.is(':')) return false;
    if (before_.is("execute") && earlier_.is_end()) return false;
    if (token.is("conflict")) return !before_.is("on");
    if (token.is("by")) return !is_keyword(before_, {"order", "group", "partition"});
    if (token.is("key")) return !is_keyword(before_, {"primary", "foreign"});
    if (token.is("varying")) return !is_keyword(before_, {"character", "char", "bit"});
    return !token.is("operator") && !(token.is("set") && in_update_);
  }

  void function(const Token& token) {
    if (!is_call(token)) return;
    const std::string word = token.name();
    const bool foreign = (before_.is('.') && earlier_.name() != "pg_catalog") || word != lower(word);
    if (word == "dblink_connect" || word == "dblink_connect_u") pin(trace::dblink);
    if (foreign) return found_.call(token.name());
    if (iequals(word, "set_config"))
      set_config();
    else if (is_one_of(word, {"currval", "lastval"}))
      found_.kinds |= trace::sequence;
    else if (is_one_of(word, {"pg_cancel_backend", "pg_terminate_backend"}))
      found_.kinds |= trace::signals;
    else if (iequals(word, "nextval"))
      found_.kinds |= trace::draws;
    else if (iequals(word, "pg_export_snapshot"))
      found_.kinds |= trace::snapshot;
    else if (iequals(word, "setseed"))
      pin(trace::seed);
    else if (is_one_of(word, {"pg_advisory_lock", "pg_advisory_lock_shared", "pg_try_advisory_lock",
                              "pg_try_advisory_lock_shared"}))
      pin(trace::lock);
    else if (is_one_of(word, {"pg_advisory_unlock", "pg_advisory_unlock_shared", "pg_advisory_unlock_all"}))
      found_.kinds |= trace::releases;
    else if (is_writing_builtin(word))
      found_.kinds |= trace::writes;
    else if (is_unrepeatable_builtin(word))
      found_.kinds |= trace::unrepeatable;
    else if (!is_stateless_builtin(word))
      found_.call(token.name());
  }

  // set_config(name, value, is_local)
  void set_config() {
    Lexer ahead = lexer_;
    ahead.next();
    const Token setting = ahead.next();
    const bool named = setting.kind == Token::Kind::string && setting.verbatim && ahead.peek().is(',');
    Lexer value = ahead;
    value.next();
    if (lower(setting.text).ends_with("transaction_read_only")) read_only_value(ahead);
    const bool resets = value.next().is("null");
    int depth = 1;
    Token last = setting, before_last;
    for (Token token = ahead.next(); token.kind != Token::Kind::end; token = ahead.next()) {
      if (token.is('(')) ++depth;
      if (token.is(')') && --depth == 0) break;
      before_last = last;
      last = token;
    }
    if (last.is("true") && before_last.is(',')) {  // not the end of an expression
      if (!named || moves_names(lower(setting.text))) found_.kinds |= trace::path;
      if (named && is_read_by_parser(lower(setting.text))) found_.kinds |= trace::parser;
      return;
    }
    if (!named) {
      found_.kinds |= trace::settings | trace::parser;
      return;
    }
    if (resets) goes_back(lower(setting.text));
    name(lower(setting.text));
  }

  Lexer lexer_;
  size_t size_;
  size_t statements_ = 0, set_commands_ = 0;
  Traces found_;
  Token before_, earlier_;                    // the two tokens before the current one
  Token qualified_after_;                     // the token before the current qualified name
  bool call_may_follow_parenthesis_ = false;  // as in DISTINCT ON (a) f(b)
  bool in_declare_ = false;
  bool in_update_ = false;
};

void add_reading(Traces& traces, std::string_view text, Lexer::Strings strings) {
  const Traces other = Reading(text, strings).read();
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
  Reading standard(text, Lexer::Strings::standard);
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
  if (cut) traces.kinds |= trace::anything;
  if (cut) traces.databases.clear();  // half a name may be another database's
  return traces;
}

bool depends_on_settings(std::string_view text) {
  if (std::ranges::any_of(text, [](char c) { return c == '\\' || static_cast<unsigned char>(c) >= 0x80; })) return true;
  // The constants of other commands are interpreted when they are executed.
  bool analyzed = false, constants = false;
  Lexer lexer(text);
  for (Token before, token = lexer.next(); !token.is_end(); before = token, token = lexer.next()) {
    analyzed = analyzed || is_keyword(token, {"select", "insert", "update", "delete", "merge", "values", "call"});
    const bool compares_null = (token.is("null") && (before.is('=') || before.is('('))) || before.is("null");
    constants = constants || token.kind == Token::Kind::string || (compares_null && text.find('=') != text.npos);
  }
  return analyzed && constants;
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
