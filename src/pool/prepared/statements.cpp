#include "pool/prepared/statements.h"

#include <algorithm>
#include <utility>

#include "pool/sql/parser_dependence.h"

namespace pgdba::pool {

std::array<char, kServerNameSize + 1> server_name_of(const StatementId& id) {
  std::array<char, kServerNameSize + 1> name{'P', 'G', 'D', 'B', 'A', '_'};
  static constexpr char digits[] = "0123456789abcdef";
  size_t at = 6;
  for (const uint8_t byte : id.bytes) {
    name[at++] = digits[byte >> 4];
    name[at++] = digits[byte & 15];
  }
  return name;
}

namespace {

std::shared_ptr<Statement> make_statement(std::string key, size_t body_size, sql::Quoting quoting) {
  auto made = std::make_shared<Statement>();
  made->key = std::move(key);
  made->body_size = body_size;
  const std::string_view text = made->text();
  made->ending = ending_of_statement(text);
  made->effect = effect_of(text, quoting);
  made->draws = may_draw(text);
  if (may_leave_traces(text)) made->traces = traces_of(text, false, quoting);
  if ((made->traces.kinds & trace::function) != 0) made->references = references_of(text, quoting);
  if (made->references) add_parameter_types(*made->references, made->body());
  return made;
}

}  // namespace

// A ParameterDescription and the end of a Parse have the same format.
void Statement::describe(size_t new_shape, std::string_view parameter_description) const {
  shape = new_shape;
  if (parameter_description.size() <= 2) return;
  typed_body.reserve(text().size() + 1 + parameter_description.size());
  typed_body.assign(text()).append(1, '\0').append(parameter_description);
}

bool is_unaffected_command(const Statement& statement, const ParserSettings& current) {
  return statement.parser && begins_without_snapshot(statement.text()) &&
         std::equal(current.values.begin(), current.values.begin() + kLexerSettings, statement.parser->values.begin());
}

std::shared_ptr<Statement> make_unnamed(std::string_view body, std::shared_ptr<const ParserSettings> parser, sql::Quoting quoting) {
  auto made = make_statement(std::string(body), body.size(), quoting);
  if (parser && depends_on_settings(made->text())) made->parser = std::move(parser);
  return made;
}

StatementRef StatementTable::intern(std::string_view body, std::string_view scope, const std::shared_ptr<const ParserSettings>& parser,
                                    sql::Quoting quoting) {
  std::string key;
  key.reserve(body.size() + scope.size() + (parser ? parser->key.size() + 2 : 0));  // growing would double a long text
  key.append(body).append(scope);
  if (auto found = by_key_.find(key); found != by_key_.end()) return found->second;
  const bool depends = parser && depends_on_settings(body.substr(0, body.find('\0')));
  if (depends) {
    key.append(1, '\0').append(parser->key);
    if (quoting != parser->quoting && body.find('\\') != std::string_view::npos) key += '?';
    if (auto found = by_key_.find(key); found != by_key_.end()) return found->second;
  }
  auto made = make_statement(std::move(key), body.size(), quoting);
  made->id = {digest_(made->key)};
  made->server_name = server_name_of(made->id);
  made->scope_size = scope.size();
  if (depends) made->parser = parser;
  by_key_.emplace(made->key, made);
  return made;
}

StatementRef StatementTable::renew(const StatementRef& old, size_t shape, std::string_view parameter_description) {
  auto found = by_key_.find(old->key);
  if (found != by_key_.end() && found->second->shape == shape) return found->second;
  auto made = std::make_shared<Statement>(*old);
  made->id = {digest_(old->key + std::to_string(shape))};
  made->server_name = server_name_of(made->id);
  made->describe(shape, parameter_description);
  if (found != by_key_.end()) by_key_.erase(found);  // its key is a view of the old one
  by_key_.emplace(made->key, made);
  return made;
}

void StatementTable::sweep() {
  std::erase_if(by_key_, [](const auto& entry) { return entry.second.use_count() == 1; });
}

const std::string* ClientStatements::name_of(std::string_view server_name) const {
  for (const auto& [name, statement] : names_) {
    if (statement->name() == server_name) return &name;
  }
  return nullptr;
}

bool ClientStatements::remove(std::string_view name) {
  auto found = names_.find(name);
  if (found == names_.end()) return false;
  names_.erase(found);
  return true;
}

ServerStatements::Known* ServerStatements::find(const StatementId& id) {
  auto found = index_.find(id);
  return found == index_.end() ? nullptr : &*found->second;
}

void ServerStatements::add(const StatementId& id) {
  if (use(id) != nullptr) return;
  order_.push_front({id});
  index_.emplace(id, order_.begin());
}

std::optional<StatementId> ServerStatements::overflow(size_t capacity) {
  if (order_.size() <= capacity) return std::nullopt;
  const StatementId oldest = order_.back().id;
  remove(oldest);
  return oldest;
}

void ServerStatements::remove(const StatementId& id) {
  auto found = index_.find(id);
  if (found == index_.end()) return;
  order_.erase(found->second);
  index_.erase(found);
}

void ServerStatements::restore(const StatementId& id, bool described) {
  if (index_.contains(id)) return;
  order_.push_back({id, described ? kNoShape : 0});
  index_.emplace(id, std::prev(order_.end()));
}

void ServerStatements::invalidate() {
  for (Known& known : order_) known.shape = kNoShape;
}

void ServerStatements::clear() {
  order_.clear();
  index_.clear();
}

}  // namespace pgdba::pool
