#include "pool/sql/classifier.h"

#include <algorithm>

#include "base/sql_lexer.h"

namespace pgdba::pool {

namespace {

// The commands that can end a transaction block. Both Ending and Effect are derived from this.
enum class Command : uint8_t { other, commit, rollback, prepare_transaction, execute };

// `rest` is behind the first word of the statement.
Command command_of(const sql::Token& first, const sql::Lexer& rest) {
  switch (first.kind == sql::Token::Kind::word ? sql::to_lower(first.text[0]) : '\0') {
    case 'a': return first.is("abort") ? Command::rollback : Command::other;
    case 'c': return first.is("commit") ? Command::commit : Command::other;
    case 'e': return first.is("end") ? Command::commit : first.is("execute") ? Command::execute : Command::other;
    case 'p':
      return first.is("prepare") && rest.peek().is("transaction") ? Command::prepare_transaction : Command::other;
    case 'r': return first.is("rollback") ? Command::rollback : Command::other;
    default: return Command::other;
  }
}

// EXECUTE counts as a commit, because a Parse can prepare a COMMIT.
Ending ending_of_command(Command command) {
  return command == Command::other ? Ending::none : command == Command::rollback ? Ending::rollback : Ending::commit;
}

// Returns the first token of the next statement that is not empty.
sql::Token first_token(sql::Lexer& lexer) {
  sql::Token token = lexer.next();
  while (token.is(';')) token = lexer.next();
  return token;
}

sql::Token next_statement(sql::Lexer& lexer, sql::Token current) {
  while (!current.is_end() && !current.is(';')) current = lexer.next();
  return first_token(lexer);
}

// Searches the rest of the current statement.
bool statement_has(sql::Lexer lexer, std::initializer_list<std::string_view> words) {
  for (sql::Token token = lexer.next(); !token.is_end() && !token.is(';'); token = lexer.next()) {
    if (token.is_any(words)) return true;
  }
  return false;
}

// `rest` is behind WAIT. The mode is a word or a string.
bool waits_for_primary(sql::Lexer rest) {
  for (sql::Token token = rest.next(); !token.is_end() && !token.is(';'); token = rest.next()) {
    if (!token.is_name() || token.name() != "mode") continue;
    const sql::Token mode = rest.peek();
    const std::string name = mode.kind == sql::Token::Kind::string ? mode.value() : mode.is_name() ? mode.name() : "";
    return !sql::equals_any_word(name, {"standby_replay", "standby_write", "standby_flush"});
  }
  return false;
}

Effect opaque(bool commits) {
  Effect effect = kOpaque;
  effect.commits = commits;
  return effect;
}

// `rest` is behind COMMIT, END, ROLLBACK or ABORT.
Effect effect_of_ending(Control control, sql::Lexer rest) {
  sql::Token token = rest.next();
  if (token.is_any({"work", "transaction"})) token = rest.next();
  if (token.is("to") && control == Control::rollback) return {Control::standalone};
  Effect effect = token.is_end() || token.is(';') ? Effect{control} : kOpaque;
  effect.commits = control == Control::commit;
  return effect;
}

Effect effect_of_statement(const sql::Token& first, const sql::Lexer& rest) {
  switch (command_of(first, rest)) {
    case Command::commit: return effect_of_ending(Control::commit, rest);
    case Command::rollback: return effect_of_ending(Control::rollback, rest);
    case Command::prepare_transaction: return opaque(true);
    case Command::execute: return {Control::execute, Access::may_write};
    case Command::other: break;
  }
  if (first.is_any({"insert", "update", "delete", "merge", "truncate"})) return {Control::none, Access::write};
  if (first.is("notify")) return {.access = Access::may_write, .notifies = true};  // it takes no snapshot
  if (first.is('(') || first.is_any({"select", "with", "values", "table", "fetch", "move", "explain", "declare"})) {
    if (first.is("explain") && statement_has(rest, {"execute", "create", "refresh", "declare"}))
      return {Control::standalone, Access::may_write};
    const bool writes = statement_has(rest, {"into", "update", "delete", "share"});
    return {first.is("declare") ? Control::standalone : Control::none, writes ? Access::may_write : Access::read};
  }
  if (first.is_any({"begin", "start"})) return {Control::begin};
  if (first.is("prepare")) return {};
  // An LSN of the former primary means nothing on the new one, so that wait must not be repeated after a failover.
  if (first.is("wait")) return waits_for_primary(rest) ? Effect{Control::standalone, Access::may_write} : kRead;
  if (first.is("lock")) return {Control::standalone, Access::read};  // its success is a result
  if (first.is_any({"savepoint", "release"})) return {Control::standalone};
  if (first.is_any({"set", "reset", "show", "deallocate", "discard", "listen", "unlisten", "close"})) return {};
  if (first.is("copy"))
    return {Control::none, statement_has(rest, {"stdin"}) ? Access::write : Access::may_write, true};
  if (first.is_any({"create", "alter", "drop", "grant", "revoke", "comment", "refresh"}) &&
      !statement_has(rest, {"concurrently", "database", "tablespace", "subscription", "system", "timescaledb"}))
    return {Control::none, Access::write};
  return {Control::standalone, Access::may_write};
}

Effect combine(Effect earlier, Effect later) {
  const auto either = [&](Control control) { return earlier.control == control || later.control == control; };
  Effect both{Control::none, std::max(earlier.access, std::min(later.access, Access::may_write)),
              earlier.copies || later.copies, earlier.notifies || later.notifies};
  if (earlier.ends_transaction() || later.ends_transaction() || either(Control::opaque) || either(Control::execute))
    return opaque(earlier.commits);
  if (either(Control::standalone)) both.control = Control::standalone;
  if (either(Control::begin)) both.control = Control::begin;
  return both;
}

constexpr size_t kMostPortals = 1024;

}  // namespace

bool begins_without_snapshot(std::string_view text) {
  sql::Lexer lexer(text);
  return first_token(lexer).is_any({"begin", "start", "savepoint", "release", "rollback", "lock", "set", "reset",
                                    "show", "listen", "unlisten", "notify"});
}

Effect effect_of(std::string_view text, sql::Quoting quoting) {
  text = text.substr(0, text.find_last_not_of("; \n\r\t") + 1);
  const bool single = text.find(';') == std::string_view::npos;
  sql::Lexer lexer(text);
  Effect effect;
  bool first = true;
  for (sql::Token token = first_token(lexer); !token.is_end(); token = next_statement(lexer, token)) {
    const Effect own = effect_of_statement(token, lexer);
    if (single) return own;
    effect = first ? own : combine(effect, own);
    first = false;
  }
  return lexer.ambiguous() && quoting == sql::Quoting::unknown ? opaque(effect.commits) : effect;
}

Ending ending_of_first_word(std::string_view text) {
  sql::Lexer lexer(text);
  const sql::Token first = first_token(lexer);
  return ending_of_command(command_of(first, lexer));
}

Ending ending_of(std::string_view text) {
  const size_t semicolon = text.find(';');
  if (semicolon == std::string_view::npos || semicolon + 2 >= text.size()) return ending_of_statement(text);
  sql::Lexer lexer(text);
  Ending ending = Ending::none;
  bool first = true;
  for (sql::Token token = first_token(lexer); !token.is_end(); token = next_statement(lexer, token)) {
    const Ending own = ending_of_command(command_of(token, lexer));
    // A statement that follows a ROLLBACK commits by itself.
    if (!first && (ending != Ending::none || own != Ending::none)) return Ending::commit;
    ending = own;
    first = false;
  }
  return lexer.ambiguous() ? Ending::commit : ending;
}

void PortalEffects::bind_named(std::string_view portal, Effect effect) {
  if (named_.size() >= kMostPortals) named_.clear();
  named_.insert_or_assign(std::string(portal), effect);
}

Effect PortalEffects::of_named(std::string_view portal) const {
  const auto found = named_.find(portal);
  return found == named_.end() ? kOpaque : found->second;
}

}  // namespace pgdba::pool
