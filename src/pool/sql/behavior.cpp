#include "pool/sql/behavior.h"

#include <algorithm>
#include <utility>

#include "base/sql_lexer.h"
#include "base/text.h"
#include "pool/sql/builtin_functions.h"
#include "pool/sql/change_functions.h"
#include "pool/sql/parser_dependence.h"
#include "wire/pg_frame.h"

namespace pgdba::pool {

namespace {

constexpr size_t kLongestName = 63;

void add_distinct(std::vector<std::string>& to, const std::vector<std::string>& more) {
  for (const std::string& each : more) {
    if (std::ranges::find(to, each) == to.end()) to.push_back(each);
  }
}

bool is_operator_character(const sql::Token& token) {
  return token.kind == sql::Token::Kind::symbol &&
         std::string_view("+-*/<>=~!@#%^&|`?").find(token.text[0]) != std::string_view::npos;
}

// `token` is the first character. PostgreSQL takes trailing signs for operators of their own.
void read_operator(References& references, const sql::Token& token, sql::Lexer& lexer) {
  std::string name(token.text);
  sql::Token next = lexer.peek();
  for (; is_operator_character(next) && next.text.data() == token.text.data() + name.size(); next = lexer.peek())
    name += lexer.next().text;
  if (name == "*" && (next.is("from") || next.is(')') || next.is(',') || next.is_end())) return;
  for (; name.size() > 1 && (name.back() == '+' || name.back() == '-'); name.pop_back()) {
    references.push_back({name.substr(0, kLongestName)});
    references.push_back({std::string(1, name.back())});
  }
  references.push_back({name.substr(0, kLongestName)});
}

bool begins_modification(const sql::Token& token, const sql::Token& next, bool first) {
  if (token.kind != sql::Token::Kind::word) return false;
  if (first && token.is_any({"truncate", "copy"})) return true;
  if (next.is("share") && token.is_any({"for", "key"})) return true;  // a row lock needs a transaction ID
  return token.is("update") || (next.is("into") && token.is_any({"insert", "merge"})) ||
         (next.is("from") && token.is("delete"));
}

void read_type_name(References& references, const std::string& text) {
  sql::Lexer lexer(text);
  for (sql::Token token = lexer.next(); !token.is_end(); token = lexer.next()) {
    if (token.is_name() && is_plain(token.text)) references.push_back({token.name().substr(0, kLongestName)});
  }
}

// These commands evaluate stored expressions or fire event triggers. `next` excludes an assignment.
bool is_maintenance(const sql::Token& first, const sql::Token& next) {
  if (next.is(':') || next.is('=') || next.is('.') || next.is('[')) return false;
  return first.is_any({"grant", "revoke", "refresh", "reindex", "cluster", "vacuum", "analyze", "analyse", "import",
                       "reassign", "security", "repack"}) ||
         (first.is("comment") && next.is("on")) || (first.is("drop") && !next.is("table"));
}

// `object` follows CREATE or ALTER.
bool begins_code(const sql::Token& object) {
  return object.is_any({"or", "function", "procedure", "routine", "trigger", "constraint", "event", "view", "rule",
                        "policy", "domain", "operator", "cast", "aggregate", "extension"});
}

// `rest` is before the opening parenthesis.
bool has_one_argument(sql::Lexer rest) {
  int depth = 0;
  for (sql::Token token = rest.next(); !token.is_end(); token = rest.next()) {
    if (token.is('(') || token.is('[')) ++depth;
    if ((token.is(')') || token.is(']')) && --depth == 0) break;
    if (token.is(',') && depth == 1) return false;
  }
  return true;
}

// Without a configuration, the functions of text search read default_text_search_config.
bool reads_session(std::string_view text) {
  sql::Lexer lexer(text);
  if (lexer.peek().is("show")) return true;
  for (sql::Token token = lexer.next(); !token.is_end(); token = lexer.next()) {
    if (!token.is_name()) continue;
    const std::string name = token.name();
    const bool searches = name.ends_with("to_tsvector") || name.ends_with("to_tsquery");
    if (reads_setting_or_role(name) || (searches && has_one_argument(lexer))) return true;
  }
  return false;
}

struct Names {
  bool readable = true, ambiguous = false;
  bool modifies = false, depends_on_server = false;
  bool executes = false, has_into = false;
  bool reaches_more = false;  // it runs code that its names do not lead to
};

// The target of a modification follows its keyword, so every later name counts as written.
Names read_names(References& references, std::string_view text, sql::Quoting quoting, bool utf8) {
  Names names;
  sql::Lexer lexer(text, sql::Lexer::Strings::standard, quoting);
  sql::Token before;
  bool truncates = false;
  bool names_types = false;  // as pg_input_is_valid() does in a literal
  for (sql::Token token = lexer.next(); !token.is_end(); before = token, token = lexer.next()) {
    if (is_operator_character(token) && !(token.is('=') && before.is(':'))) read_operator(references, token, lexer);
    if (token.is("cast") || (token.is(':') && lexer.peek().is(':')))
      references.push_back({std::string(kExplicitCasts)});
    if (names_types && token.kind == sql::Token::Kind::string) read_type_name(references, token.value());
    if (!token.is_name()) continue;
    const sql::Token next = lexer.peek();
    const bool first = before.is_end() || before.is(';');
    std::string name = token.name();
    if (!is_plain(name) && (!utf8 || name.size() > kLongestName)) names.readable = false;
    if (token.unicode && !token.verbatim) names.readable = false;
    name.resize(std::min(name.size(), kLongestName));
    Call call = before.is('.') ? Call::field : Call::none;
    if (next.is('(') && !before.is("into") && !(before.is("tablesample") && token.is_any({"system", "bernoulli"})))
      call = name == "set_config" || is_stateless_builtin(name) ? Call::possible : Call::certain;
    names.depends_on_server = names.depends_on_server || pool::depends_on_server(name, next.is('('));
    names_types = names_types || name.starts_with("pg_input_");
    if (name.starts_with('_') && name.size() > 1) references.push_back({name.substr(1)});  // an array type
    references.push_back({std::move(name), names.modifies ? Use::write : Use::read, call});
    names.modifies = names.modifies || begins_modification(token, next, first);
    names.executes = names.executes ||
                     (token.is("execute") && !before.is('.') && !next.is("from") && !next.is(',') && !next.is_end());
    names.has_into = names.has_into || token.is("into");
    if (first && token.is("drop")) references.push_back({std::string(kImplicitObjects), Use::write});  // event triggers
    truncates = truncates || (first && token.is("truncate"));
    names.reaches_more =
        names.reaches_more || (truncates && token.is("cascade")) || (first && is_maintenance(token, next));
  }
  names.ambiguous = lexer.ambiguous();
  return names;
}

void add_traces(Behavior& behavior, const Traces& traces) {
  behavior.kinds |= traces.kinds & ~trace::function;
  add_distinct(behavior.settings, traces.settings);
}

// Names with a dot that follow a quote or SET, whatever the language.
void read_parameter_names(Behavior& behavior, std::string_view text) {
  Traces found;
  std::string_view before;
  for (size_t at = 0, end = 0; at < text.size(); at = end + 1) {
    for (end = at; end < text.size() && (sql::is_word(text[end]) || text[end] == '.');) ++end;
    if (end == at) continue;
    const std::string_view word = text.substr(at, end - at);
    if ((at > 0 && text[at - 1] == '\'') || iequals(before, "set") || iequals(before, "session")) {
      found.guesses.clear();
      found.guess(word);
      add_distinct(behavior.parameters, found.guesses);
    }
    before = word;
  }
}

class SourceReader {
 public:
  SourceReader(Source& source, Language language, bool utf8) : source_(source), language_(language), utf8_(utf8) {}

  // A command of PL/pgSQL or of BEGIN ATOMIC can also follow a keyword.
  void read(std::string_view text) {
    sql::Lexer lexer(text);
    size_t begin = 0;
    int depth = 0;  // of parentheses and CASE expressions
    sql::Token before;
    for (sql::Token token = lexer.next(); !token.is_end(); token = lexer.next()) {
      const bool is_name = before.is('.') || before.is("as");
      if (token.is('(') || (token.is("case") && !is_name && !before.is_end() && !before.is("end"))) ++depth;
      if (token.is(')') || (token.is("end") && !is_name && depth > 0)) --depth;
      const bool opens =
          depth <= 0 && !is_name && !before.is_any({"into", "from", "join", "table"}) &&
          (language_ == Language::sql ? token.is("atomic") : token.is_any({"begin", "then", "else", "loop"}));
      before = token;
      if (is_name && token.is_name()) before.kind = sql::Token::Kind::identifier;
      if (!opens && !token.is(';')) continue;
      if (token.is_any({"atomic", "begin", "loop"}))
        source_.references.push_back({token.name(), Use::write, Call::possible});  // not reserved
      statement(text.substr(begin, static_cast<size_t>(token.text.data() - text.data()) - begin));
      begin = text.size() - lexer.remaining();
      depth = 0;
      before = {};
    }
    statement(text.substr(begin));
  }

  // The literals of a body with EXECUTE can be commands.
  void read_literals() {
    for (const std::string& literal : std::exchange(literals_, {})) read(literal);
  }

 private:
  void statement(std::string_view text) {
    sql::Lexer lexer(text);
    const sql::Token first = lexer.next(), second = lexer.next();
    if (first.is_end()) return;
    Behavior& behavior = source_.behavior;
    // A quoted text can begin with a call, an assignment with the name of a command, and a part of MERGE with DO.
    const bool is_command = !(first.is("do") && second.is("nothing")) && (first.is("explain") || !second.is('(')) &&
                            !second.is(':') && !second.is('=') && !second.is('.');
    const Traces traces = traces_of((is_command ? "" : "select ") + std::string(text), false, sql::Quoting::standard);
    add_traces(behavior, traces);
    const Names names = read_names(source_.references, text, sql::Quoting::standard, utf8_);
    behavior.modifies = behavior.modifies || names.modifies;
    behavior.depends_on_server =
        behavior.depends_on_server || names.depends_on_server ||
        (is_command && first.is_any({"lock", "show", "explain", "checkpoint", "commit", "rollback"}));
    behavior.dynamic = behavior.dynamic || !names.readable || names.executes || names.reaches_more;
    behavior.reads_session = behavior.reads_session || reads_session(text);
    if (language_ == Language::sql && names.has_into && !names.modifies) changes_objects(traces);
    if (is_command) command(first, second, traces);
    if (first.is_any({"raise", "assert", "return"}) && !names.executes) return;
    lexer = sql::Lexer(text);
    for (sql::Token token = lexer.next(); !token.is_end(); token = lexer.next()) {
      if (token.kind == sql::Token::Kind::string) literals_.push_back(token.value());
    }
  }

  void command(const sql::Token& first, const sql::Token& second, const Traces& traces) {
    Behavior& behavior = source_.behavior;
    const bool temporary = first.is("create") && second.is_any({"temp", "temporary", "local", "global"});
    if (first.is("notify")) {
      behavior.kinds |= trace::writes;
    } else if (temporary || (first.is("drop") && second.is("table"))) {
      changes_objects(traces);
    } else if (first.is_any({"create", "alter", "do"})) {
      behavior.dynamic = true;
      behavior.defines = std::max(behavior.defines, first.is("do") || begins_code(second) ? Ddl::code : Ddl::tables);
    } else if (first.is("copy")) {
      behavior.external = true;  // a file or a program
    } else if (first.is("explain") && (traces.kinds & trace::creates) != 0) {
      behavior.dynamic = true;
    }
  }

  // A new table is temporary if search_path says so. Its defaults are among the references.
  void changes_objects(const Traces& traces) {
    source_.behavior.modifies = true;
    if ((traces.kinds & (trace::temporary | trace::releases)) == 0) source_.behavior.dynamic = true;
    source_.references.push_back({std::string(kImplicitObjects), Use::write});
    for (Reference& reference : source_.references) reference.use = Use::write;  // LIKE and INHERITS copy defaults
  }

  Source& source_;
  Language language_;
  bool utf8_;
  std::vector<std::string> literals_;
};

}  // namespace

Ddl mentions_ddl(std::string_view text) {
  const std::string small = lower(text);
  Ddl found = Ddl::none;
  for (const std::string_view verb : {"create", "alter"}) {
    for (size_t at = small.find(verb); at != std::string::npos; at = small.find(verb, at + 1)) {
      const sql::Token object = sql::Lexer(std::string_view(small).substr(at + verb.size(), 100)).next();
      if (begins_code(object)) return Ddl::code;
      if (object.is("table")) found = Ddl::tables;
    }
  }
  return found;
}

void Behavior::add(const Behavior& more) {
  kinds |= more.kinds;
  add_distinct(settings, more.settings);
  add_distinct(parameters, more.parameters);
  dynamic = dynamic || more.dynamic;
  modifies = modifies || more.modifies;
  defines = std::max(defines, more.defines);
  unverifiable = unverifiable || more.unverifiable;
  external = external || more.external;
  reads_session = reads_session || more.reads_session;
  depends_on_server = depends_on_server || more.depends_on_server;
  reads_changes = reads_changes || more.reads_changes;
  has_body = has_body || more.has_body;
}

bool Behavior::may_leave_state() const {
  constexpr uint32_t kState =
      (trace::anything & ~trace::parsing) | trace::setting | trace::defaults | trace::deallocates | trace::irreversible;
  return dynamic || (kinds & kState) != 0;
}

bool Behavior::may_write() const {
  return dynamic || modifies || (kinds & (trace::draws | trace::writes | trace::unrepeatable | trace::signals)) != 0;
}

void read_source(Source& source, std::string_view text, Language language, bool utf8) {
  read_parameter_names(source.behavior, text);
  Source own;
  SourceReader reader(own, language, utf8);
  if (language == Language::other) {  // only its quoted texts can be SQL
    std::string unquoted(text);
    std::ranges::replace_if(unquoted, [](char c) { return c == '\'' || c == '"' || c == '$'; }, ';');
    reader.read(unquoted);
    own.behavior.dynamic = own.behavior.external = true;
  } else {
    reader.read(text);
    if (own.behavior.dynamic) reader.read_literals();
  }
  // A function that closes its own connection would otherwise pin every caller.
  if (std::ranges::count(own.references, "dblink_disconnect", &Reference::name) != 0)
    own.behavior.kinds &= ~trace::resource;
  own.behavior.reads_changes = names_change_function(text);
  source.behavior.add(own.behavior);
  References& all = source.references;
  all.insert(all.end(), own.references.begin(), own.references.end());
  std::ranges::sort(all);
  all.erase(std::unique(all.begin(), all.end()), all.end());
}

std::optional<References> references_of(std::string_view text, sql::Quoting quoting) {
  References references;
  references.reserve(8);
  const Names names = read_names(references, text, quoting, true);
  if (!names.readable || names.reaches_more || (names.ambiguous && quoting == sql::Quoting::unknown))
    return std::nullopt;
  return references;
}

bool begins_query(std::string_view text) {
  const sql::Token first = sql::Lexer(text).next();
  return first.is('(') || first.is_any({"select", "with", "values", "table"});
}

std::optional<Source> read_query(std::string_view text) {
  if (!begins_query(text)) return std::nullopt;
  if (text.contains(';')) {
    sql::Lexer lexer(text);
    for (sql::Token token = lexer.next(); !token.is_end(); token = lexer.next()) {
      if (token.is(';') && !lexer.peek().is_end()) return std::nullopt;
    }
  }
  Source source;
  source.references.reserve(32);
  const Names names = read_names(source.references, text, sql::Quoting::standard, true);
  if (may_leave_traces(text)) add_traces(source.behavior, traces_of(text, false, sql::Quoting::standard));
  source.behavior.modifies = names.modifies || names.has_into;
  source.behavior.depends_on_server = names.depends_on_server;
  source.behavior.dynamic = !names.readable;
  return source;
}

void add_parameter_types(References& references, std::string_view body) {
  constexpr uint32_t kFirstUserType = 16384;
  for (size_t at = std::min(body.find('\0'), body.size()) + 3; at + 4 <= body.size(); at += 4) {
    if (const uint32_t type = wire::load_u32(body.data() + at); type >= kFirstUserType)
      references.push_back({' ' + std::to_string(type), Use::read, Call::certain});
  }
}

Behavior behavior_of_builtin(const std::string& name, Arguments arguments) {
  if (arguments == Arguments::examined && name == "set_config") return {};
  const Traces traces = traces_of("select " + name + (arguments == Arguments::examined ? "(x)" : "(x,x,x)"));
  Behavior behavior;
  add_traces(behavior, traces);
  behavior.dynamic = !traces.functions.empty();
  behavior.reads_changes = names_change_function(name);
  return behavior;
}

}  // namespace pgdba::pool
