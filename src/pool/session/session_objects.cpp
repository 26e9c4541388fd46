#include "pool/session/session_objects.h"

#include <utility>

#include "base/sql_lexer.h"
#include "pool/session/session_query.h"
#include "pool/sql/parser_dependence.h"
#include "pool/sql/traces.h"

namespace pgdba::pool {

namespace {

// PostgreSQL keeps the whole query string, which can contain other statements. Empty if the command is not unique.
std::string prepare_command(const std::string& name, std::string_view source) {
  sql::Lexer lexer(source);
  std::string command;
  while (!lexer.peek().is_end()) {
    const size_t begin = source.size() - lexer.remaining();
    sql::Token token = lexer.next();
    const bool wanted = token.is("prepare") && lexer.peek().name() == name;
    size_t end = begin;
    for (; !token.is_end() && !token.is(';'); token = lexer.next()) end = source.size() - lexer.remaining();
    if (wanted && !command.empty()) return {};
    if (wanted) command = source.substr(begin, end - begin);
  }
  return lexer.ambiguous() ? std::string() : command;
}

std::string listen_command(std::string_view channel) {
  std::string command = "LISTEN \"";
  for (const char c : channel) command.append(c == '"' ? 2 : 1, c);
  return command + '"';
}

}  // namespace

void SessionObjects::replace(Objects& objects, Objects current) {
  for (auto& [name, object] : current) {
    const auto earlier = objects.find(name);
    // An object that is listed under other settings may or may not have been created again under them.
    if (earlier != objects.end() && earlier->second.settings != object.settings) object.settings = 0;
  }
  objects = std::move(current);
}

void SessionObjects::update(const SessionQuery& query, size_t settings) {
  Objects channels, statements;
  for (const std::string& name : query.channels) channels[name] = {listen_command(name), settings};
  for (const auto& [name, source] : query.prepared) statements[name] = {prepare_command(name, source), settings};
  if ((query.request().kinds & trace::channel) != 0) replace(channels_, std::move(channels));
  if ((query.request().kinds & trace::prepared) != 0) replace(statements_, std::move(statements));
}

bool SessionObjects::has_statement(const std::string& name) const {
  const auto found = statements_.find(name);
  return found != statements_.end() && !found->second.command.empty();
}

std::optional<std::string> SessionObjects::commands(uint32_t pins, size_t settings) const {
  std::string text;
  for (const auto& [pin, objects] : {std::pair(trace::channel, &channels_), std::pair(trace::prepared, &statements_)}) {
    if ((pins & pin) == 0) continue;
    if (objects->empty()) return std::nullopt;
    for (const auto& [name, object] : *objects) {
      if (object.command.empty() || (object.settings != settings && depends_on_settings(object.command)))
        return std::nullopt;
      text += object.command + ';';
    }
  }
  return text;
}

}  // namespace pgdba::pool
