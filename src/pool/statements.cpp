#include "pool/statements.h"

#include <utility>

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

std::shared_ptr<Statement> make_statement(std::string key, size_t body_size, const StatementId& id) {
  auto made = std::make_shared<Statement>();
  made->id = id;
  made->server_name = server_name_of(id);
  made->key = std::move(key);
  made->body_size = body_size;
  const std::string_view text = made->body().substr(0, made->body().find('\0'));
  made->ending = ending_of_statement(text);
  made->draws = may_draw(text);
  if (may_leave_traces(text)) made->traces = traces_of(text);
  return made;
}

}  // namespace

StatementRef StatementTable::intern(std::string_view body, std::string_view scope) {
  std::string scoped;
  if (!scope.empty()) scoped.append(body).append(scope);
  const std::string_view key = scope.empty() ? body : std::string_view(scoped);
  if (auto found = by_key_.find(key); found != by_key_.end()) return found->second;
  auto made = make_statement(std::string(key), body.size(), {digest_(key)});
  by_key_.emplace(made->key, made);
  return made;
}

StatementRef StatementTable::renew(const StatementRef& old, std::string_view columns, size_t shape) {
  auto found = by_key_.find(old->key);
  if (found != by_key_.end() && found->second->shape == shape) return found->second;
  auto made = make_statement(old->key, old->body_size, {digest_(old->key + std::string(columns))});
  made->shape = shape;
  if (found != by_key_.end()) by_key_.erase(found);  // its key is a view of the old one
  by_key_.emplace(made->key, made);
  return made;
}

void StatementTable::sweep() {
  std::erase_if(by_key_, [](const auto& entry) { return entry.second.use_count() == 1; });
}

bool ClientStatements::remove(std::string_view name) {
  auto found = names_.find(name);
  if (found == names_.end()) return false;
  names_.erase(found);
  return true;
}

void ServerStatements::learn(const StatementId& id, size_t shape) {
  if (auto found = index_.find(id); found != index_.end()) found->second->shape = shape;
}

void ServerStatements::add(const StatementId& id) {
  if (use(id)) return;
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

void ServerStatements::restore(const StatementId& id) {
  if (index_.contains(id)) return;
  order_.push_back({id, kNoShape});
  index_.emplace(id, std::prev(order_.end()));
}

void ServerStatements::clear() {
  order_.clear();
  index_.clear();
}

}  // namespace pgdba::pool
