#include "pool/sql/classifier.h"

#include <algorithm>

#include "base/sql_lexer.h"

namespace pgdba::pool {

namespace {

using Words = std::initializer_list<std::string_view>;

bool matches(const sql::Token& token, Words words) {
  return std::ranges::any_of(words, [&](std::string_view word) { return token.is(word); });
}

// Searches the rest of the current statement.
bool statement_has(sql::Lexer lexer, Words words) {
  for (sql::Token token = lexer.next(); !token.is_end() && !token.is(';'); token = lexer.next()) {
    if (matches(token, words)) return true;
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
  if (matches(token, {"work", "transaction"})) token = rest.next();
  if (token.is("to") && control == Control::rollback) return {Control::standalone};
  Effect effect = token.is_end() || token.is(';') ? Effect{control} : kOpaque;
  effect.commits = control == Control::commit;
  return effect;
}

Effect effect_of_statement(const sql::Token& first, const sql::Lexer& rest) {
  if (matches(first, {"insert", "update", "delete", "merge", "truncate"})) return {Control::none, Access::write};
  if (first.is("notify")) return {.access = Access::may_write, .notifies = true};  // it takes no snapshot
  if (first.is('(') || matches(first, {"select", "with", "values", "table", "fetch", "move", "explain", "declare"})) {
    if (first.is("explain") && statement_has(rest, {"execute", "create", "refresh", "declare"}))
      return {Control::standalone, Access::may_write};
    const bool writes = statement_has(rest, {"into", "update", "delete", "share"});
    return {first.is("declare") ? Control::standalone : Control::none, writes ? Access::may_write : Access::read};
  }
  if (matches(first, {"begin", "start"})) return {Control::begin};
  if (matches(first, {"commit", "end"})) return effect_of_ending(Control::commit, rest);
  if (matches(first, {"rollback", "abort"})) return effect_of_ending(Control::rollback, rest);
  if (first.is("prepare")) return rest.peek().is("transaction") ? opaque(true) : Effect{};
  if (first.is("execute")) return {Control::execute, Access::may_write};
  if (first.is("lock")) return {Control::standalone, Access::read};  // its success is a result
  if (matches(first, {"savepoint", "release"})) return {Control::standalone};
  if (matches(first, {"set", "reset", "show", "deallocate", "discard", "listen", "unlisten", "close"})) return {};
  if (first.is("copy"))
    return {Control::none, statement_has(rest, {"stdin"}) ? Access::write : Access::may_write, true};
  if (matches(first, {"create", "alter", "drop", "grant", "revoke", "comment", "refresh"}) &&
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

Effect effect_of(std::string_view text, sql::Quoting quoting) {
  text = text.substr(0, text.find_last_not_of("; \n\r\t") + 1);
  const bool single = text.find(';') == std::string_view::npos;
  sql::Lexer lexer(text);
  Effect effect;
  bool first = true;
  for (sql::Token token = lexer.next(); !token.is_end(); token = lexer.next()) {
    if (token.is(';')) continue;
    const Effect own = effect_of_statement(token, lexer);
    if (single) return own;
    effect = first ? own : combine(effect, own);
    first = false;
    while (!token.is_end() && !token.is(';')) token = lexer.next();
  }
  return lexer.ambiguous() && quoting == sql::Quoting::unknown ? opaque(effect.commits) : effect;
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
