// What a server's answers tell about prepared statements, and errors about them in the client's terms.
#include <algorithm>
#include <functional>
#include <utility>

#include "base/sql_lexer.h"
#include "pool/prepared/statement_relay.h"
#include "wire/pg_build.h"
#include "wire/pg_frame.h"
#include "wire/pg_parse.h"

namespace pgdba::pool {

namespace {

// The result of these is that of a cursor or of another statement, and PostgreSQL lets it change.
bool has_variable_result(const Statement& statement) {
  sql::Lexer lexer(statement.text());
  const sql::Token word = lexer.next();
  return word.is("fetch") || word.is("execute");
}

// The parameter types, and what PostgreSQL compares before it says that a result has changed.
size_t shape_of(const Statement& statement, std::string_view parameter_description, std::string_view result_message) {
  if (has_variable_result(statement)) return std::hash<std::string_view>{}(parameter_description) | 1;
  std::string text = std::string(parameter_description) + result_message[0];
  const auto columns = wire::parse_row_description(result_message.substr(wire::kHeadSize));
  for (const wire::Column& column : columns.value_or(std::vector<wire::Column>()))
    text += std::string(column.name) + '\0' + std::to_string(column.type) + ' ' + std::to_string(column.modifier) + ' ';
  return std::hash<std::string>{}(text) | 1;
}

void set_length(std::string& message) {
  wire::store_u32(message.data() + 1, static_cast<uint32_t>(message.size() - 1));
}

// What PostgreSQL says when the result of a prepared statement has changed.
std::string changed_result_error(wire::ErrorFields fields, bool failed_transaction) {
  if (fields.sqlstate == "26000") {
    fields.sqlstate = failed_transaction ? "25P02" : "0A000";
    fields.message = failed_transaction
                         ? "current transaction is aborted, commands ignored until end of transaction block"
                         : "cached plan must not change result type";
  }
  std::string message;
  wire::append_error(message, fields);
  if (fields.sqlstate != "0A000") return message;
  // Drivers that prepare such a statement again recognize the error by its routine.
  message.insert(message.size() - 1, std::string_view("RRevalidateCachedQuery\0", 23));
  set_length(message);
  return message;
}

}  // namespace

void StatementRelay::undo(Server& server, const Requests::Failed& failed) {
  Client& client = *server.client;
  for (const Undo& entry : failed.undone) {
    if (entry.handover) {
      client.session.statements->set(entry.client_name, entry.statement);
      if (failed.in_parse && &entry == &failed.undone.back()) server.naming.query_failed = server.naming.query_waits;
      continue;
    }
    if (entry.unnamed) {
      // A Parse that fails has dropped the earlier unnamed statement; one that is skipped has not.
      const bool dropped = failed.in_parse && &entry == &failed.undone.back();
      if (entry.show == Show::forward) client.session.unnamed = dropped ? nullptr : entry.previous;
      if (entry.show == Show::hide || !dropped) server.naming.own_unnamed = entry.had_unnamed;
      server.naming.fresh_unnamed = false;
      continue;
    }
    if (!entry.statement || entry.show == Show::duplicate) continue;
    const bool parse = entry.request == Request::parse;
    if (parse && entry.show != Show::fake) server.statements.remove(entry.statement->id);
    if (!parse && entry.show == Show::hide) server.statements.restore(entry.statement->id, refreshes(server));
    if (!client.session.statements || entry.client_name.empty()) continue;
    if (parse)
      client.session.statements->remove(entry.client_name);
    else
      client.session.statements->set(entry.client_name, entry.statement);
  }
}

// The ErrorResponse that the client receives instead of this one; empty: it receives this one.
std::string StatementRelay::client_error(const Server& server, const Requests::Failed& failed, std::string_view body) {
  const wire::ErrorFields fields = wire::parse_error_response(body).value_or(wire::ErrorFields{});
  if (failed.outdated) return changed_result_error(fields, server.transaction.failed());
  std::string message;
  if (failed.refused && fields.severity == "ERROR") wire::append_error(message, server.naming.refusal);
  const size_t at = fields.message.find("PGDBA_");
  if (!message.empty() || at == std::string_view::npos) return message;
  // PostgreSQL names the statement, for example when a Bind has the wrong number of parameters.
  const std::string_view ours = fields.message.substr(at, fields.message.find('"', at) - at);
  const std::string* theirs = failed.duplicate ? &*failed.duplicate : nullptr;
  if (theirs == nullptr && server.client->session.statements) theirs = server.client->session.statements->name_of(ours);
  if (theirs == nullptr) return message;
  message.assign(wire::kHeadSize, wire::backend::error_response).append(body);
  message.replace(wire::kHeadSize + static_cast<size_t>(ours.data() - body.data()), ours.size(), *theirs);
  set_length(message);
  return message;
}

// Its description comes next.
void StatementRelay::note_parsed(Server& server) {
  const Undo& parse = *server.requests.next_parse();
  server.naming.parsed = parse.statement;
  server.naming.parsed_name = parse.show == Show::forward ? std::optional(parse.client_name) : std::nullopt;
  server.naming.parsed_under = nullptr;
  server.naming.handed_over = parse.handover ? parse.client_name : "";
}

void StatementRelay::on_parser_settings(Server& server, std::string_view body) {
  const auto row = wire::parse_data_row(body);
  if (!row || row->size() != kParserSettings.size()) return;
  auto settings = std::make_shared<ParserSettings>();
  const ParserSettings& known = *parameters_.parser_settings(*server.client->session.parameters);
  for (size_t i = 0; i < kParserSettings.size(); ++i) {
    const std::string* initial = server.start ? find_setting(server.start->parser, kParserSettings[i]) : nullptr;
    if (known.values[i] || initial == nullptr || (*row)[i] != *initial) settings->values[i] = (*row)[i];
  }
  settings->make_key();
  server.naming.parsed_under = std::move(settings);
}

// The statement that was parsed last has been described.
void StatementRelay::on_described(Server& server, std::string_view result_message) {
  Naming& naming = server.naming;
  const StatementRef statement = std::exchange(naming.parsed, nullptr);
  naming.looks = false;
  if (statement == nullptr) return;
  const size_t shape = shape_of(*statement, naming.parsed_types, result_message);
  if (!naming.handed_over.empty()) {
    if (statement->shape != 0 && statement->shape != shape)
      server.client->session.outdated_names.push_back(naming.handed_over);
    naming.looks = naming.query_waits && server.requests.size() > 1;  // the Query waits for all of its statements
    return;
  }
  const bool unnamed = statement->server_name[0] == '\0';
  const bool other_settings = naming.parsed_under && naming.parsed_under->key != statement->parser->key;
  // A later Parse in the same pipeline may have replaced it on the server; that one's description follows.
  if (ServerStatements::Known* known = unnamed ? nullptr : server.statements.find(statement->id))
    known->shape = other_settings ? ServerStatements::kNoShape : shape;
  if (!naming.parsed_name) {
    if (statement->shape == 0) statement->describe(shape, naming.parsed_types);
    if (statement->shape == shape) return;
    naming.changed = statement;
    if (unnamed) naming.own_unnamed = false;
    return;
  }
  StatementRef actual = statement;
  if (other_settings) {
    actual = unnamed ? make_unnamed(statement->body(), naming.parsed_under)
                     : statements_.intern(statement->body(), statement->scope(), naming.parsed_under);
  }
  if (actual->shape == 0) actual->describe(shape, naming.parsed_types);
  if (actual->shape != shape) actual = statements_.renew(actual, shape, naming.parsed_types);
  Client& client = *server.client;
  if (unnamed && client.session.unnamed == statement) client.session.unnamed = actual;
  if (unnamed || !client.session.statements) return;
  const StatementRef* current = client.session.statements->find(*naming.parsed_name);
  if (current != nullptr && *current == statement) client.session.statements->set(*naming.parsed_name, actual);
}

}  // namespace pgdba::pool
