// What a server's answers tell about prepared statements, and errors about them in the client's terms.
#include <algorithm>
#include <array>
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

void StatementRelay::undo(const Requests::Failed& failed) {
  for (const Undo& entry : failed.undone) {
    if (entry.handover) {
      names_->named_->set(entry.client_name, entry.statement);
      if (failed.in_parse && &entry == &failed.undone.back()) query_failed_ = query_waits_;
      continue;
    }
    if (entry.unnamed) {
      // A Parse that fails has dropped the earlier unnamed statement; one that is skipped has not.
      const bool dropped = failed.in_parse && &entry == &failed.undone.back();
      if (entry.show == Show::forward) names_->unnamed_ = dropped ? nullptr : entry.previous;
      if (entry.show == Show::hide || !dropped) server_.own_unnamed = entry.had_unnamed;
      fresh_unnamed_ = false;
      continue;
    }
    if (!entry.statement || entry.show == Show::duplicate) continue;
    const bool parse = entry.request == Request::parse;
    if (parse && entry.show != Show::fake) known_.remove(entry.statement->id);
    if (!parse && entry.show == Show::hide) known_.restore(entry.statement->id, refreshes());
    if (!names_->named_ || entry.client_name.empty()) continue;
    if (parse)
      names_->named_->remove(entry.client_name);
    else
      names_->named_->set(entry.client_name, entry.statement);
  }
}

void StatementRelay::undo_pending() {
  Requests::Failed unanswered;
  unanswered.undone.assign(server_.requests.pending().rbegin(), server_.requests.pending().rend());
  undo(unanswered);
}

void StatementRelay::deallocated_one() {
  if (deallocated_.empty() || server_.frontend == nullptr) return;
  name_changes(deallocated_);
  names_->named_->remove(std::exchange(deallocated_, {}));
}

void StatementRelay::deallocated_all() {
  known_.clear();
  ClientStatements* names = server_.frontend != nullptr ? names_->named() : nullptr;
  if (names != nullptr) {
    names->for_each_name([&](std::string_view name) { name_changes(name); });
    names->clear();
  }
  // Outstanding requests take effect after this command.
  for (const Undo& entry : server_.requests.pending()) {
    if (!entry.statement || entry.unnamed || entry.handover || entry.show == Show::duplicate) continue;
    const bool parse = entry.request == Request::parse;
    if (parse && entry.show != Show::fake) known_.add(entry.statement->id);
    if (!parse && entry.show == Show::hide) known_.remove(entry.statement->id);
    if (names == nullptr || entry.client_name.empty()) continue;
    if (parse)
      names->set(entry.client_name, entry.statement);
    else
      names->remove(entry.client_name);
  }
}

// The ErrorResponse that the client receives instead of this one; empty: it receives this one.
std::string StatementRelay::client_error(const Requests::Failed& failed, std::string_view body) const {
  const wire::ErrorFields fields = wire::parse_error_response(body).value_or(wire::ErrorFields{});
  if (failed.outdated) return changed_result_error(fields, server_.transaction.failed());
  std::string message;
  // The errors that the pooler provokes in place of a refused Query, Parse or Bind. exit_on_error makes them FATAL.
  constexpr std::array<std::string_view, 3> kProvoked{"42601", "08P01", "26000"};
  if (failed.refused && (fields.severity == "ERROR" || std::ranges::contains(kProvoked, fields.sqlstate))) {
    wire::ErrorFields refusal = server_.refusal;
    refusal.severity = fields.severity;
    wire::append_error(message, refusal);
  }
  const size_t at = fields.message.find("PGDBA_");
  if (!message.empty() || at == std::string_view::npos) return message;
  // PostgreSQL names the statement, for example when a Bind has the wrong number of parameters.
  const std::string_view ours = fields.message.substr(at, fields.message.find('"', at) - at);
  const std::string* theirs = failed.duplicate ? &*failed.duplicate : nullptr;
  if (theirs == nullptr && names_->named_) theirs = names_->named_->name_of(ours);
  if (theirs == nullptr) return message;
  message.assign(wire::kHeadSize, wire::backend::error_response).append(body);
  message.replace(wire::kHeadSize + static_cast<size_t>(ours.data() - body.data()), ours.size(), *theirs);
  set_length(message);
  return message;
}

// Its description comes next.
void StatementRelay::note_parsed() {
  const Undo& parse = *server_.requests.next_parse();
  parsed_ = parse.statement;
  parsed_name_ = parse.show == Show::forward ? std::optional(parse.client_name) : std::nullopt;
  parsed_under_ = nullptr;
  handed_over_ = parse.handover ? parse.client_name : "";
}

void StatementRelay::on_parser_settings(std::string_view body) {
  const auto row = wire::parse_data_row(body);
  if (!row || row->size() != kParserSettings.size()) return;
  auto settings = std::make_shared<ParserSettings>();
  const ParserSettings& known = *space().parser_settings(*client().parameters);
  for (size_t i = 0; i < kParserSettings.size(); ++i) {
    const std::string* initial = server_.start ? find_setting(server_.start->parser, kParserSettings[i]) : nullptr;
    if (known.values[i] || initial == nullptr || (*row)[i] != *initial) settings->values[i] = (*row)[i];
  }
  settings->make_key();
  parsed_under_ = std::move(settings);
}

// The statement that was parsed last has been described.
void StatementRelay::on_described(std::string_view result_message) {
  const StatementRef statement = std::exchange(parsed_, nullptr);
  server_.described();
  if (statement == nullptr) return;
  const size_t shape = shape_of(*statement, parsed_types_, result_message);
  if (!handed_over_.empty()) {
    if (statement->shape != 0 && statement->shape != shape) names_->outdated_names_.push_back(handed_over_);
    server_.described(query_waits_ && server_.requests.size() > 1);  // the Query waits for all of its statements
    return;
  }
  const bool unnamed = statement->server_name[0] == '\0';
  const bool other_settings = parsed_under_ && parsed_under_->key != statement->parser->key;
  // A later Parse in the same pipeline may have replaced it on the server; that one's description follows.
  if (ServerStatements::Known* known = unnamed ? nullptr : known_.find(statement->id))
    known->shape = other_settings ? ServerStatements::kNoShape : shape;
  if (!parsed_name_) {
    if (statement->shape == 0) statement->describe(shape, parsed_types_);
    if (statement->shape == shape) return;
    changed_ = statement;
    if (unnamed) server_.own_unnamed = false;
    return;
  }
  StatementRef actual = statement;
  if (other_settings) {
    actual = unnamed ? make_unnamed(statement->body(), parsed_under_)
                     : table_->intern(statement->body(), statement->scope(), parsed_under_);
  }
  if (actual->shape == 0) actual->describe(shape, parsed_types_);
  if (actual->shape != shape) actual = table_->renew(actual, shape, parsed_types_);
  if (unnamed && names_->unnamed_ == statement) names_->unnamed_ = actual;
  if (unnamed || !names_->named_) return;
  const StatementRef* current = names_->named_->find(*parsed_name_);
  if (current != nullptr && *current == statement) names_->named_->set(*parsed_name_, actual);
}

}  // namespace pgdba::pool
