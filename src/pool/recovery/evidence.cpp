#include "pool/recovery/evidence.h"

#include <algorithm>
#include <map>
#include <set>
#include <utility>

#include "wire/pg_parse.h"

namespace pgdba::pool {

namespace {

void read_statement(Source& source, std::string_view text, sql::Quoting quoting, bool utf8) {
  read_source(source, text, Language::sql, utf8);
  if (!references_of(text, quoting)) source.behavior.dynamic = true;
}

// `body` is that of a Parse, after the name.
void read_prepared(Source& source, std::string_view body, sql::Quoting quoting, bool utf8) {
  add_parameter_types(source.references, body);
  read_statement(source, body.substr(0, body.find('\0')), quoting, utf8);
}

// A table that has been replaced may have been a view in between. A new one is no reason for doubt.
bool still_holds(const Reach& reach, const Versions& versions) {
  return std::ranges::all_of(reach.basis, [&](const auto& each) {
    const int64_t version = versions.of(each.first);
    return version == each.second || (is_identity_key(each.first) && has_more_tables(each.second, version));
  });
}

void add_identities(Reach& reach, const Versions& versions) {
  for (size_t i = reach.basis.size(); i-- > 0;) {
    const VersionKey key = identity_key(reach.basis[i].first);
    reach.basis.emplace_back(key, versions.of(key));
  }
}

}  // namespace

Source source_of(std::string_view requests, const StatementNames& names, sql::Quoting quoting, bool utf8) {
  Source source;
  // An error can skip a Parse, so a name can stand for any of its texts.
  std::multimap<std::string_view, std::string_view> parsed;
  std::set<std::string_view> texts, bodies;
  wire::Message message;
  for (; wire::read_message(requests, message) == wire::Scan::complete; requests.remove_prefix(message.size())) {
    const std::string_view first = message.body.substr(0, message.body.find('\0'));
    if (message.type == wire::frontend::query) texts.insert(first);
    if (message.type == wire::frontend::function_call) source.behavior.dynamic = true;
    if (message.type == wire::frontend::parse && first.size() < message.body.size())
      parsed.emplace(first, message.body.substr(first.size() + 1));
    const auto bind = message.type == wire::frontend::bind ? wire::parse_bind(message.body) : std::nullopt;
    if (!bind) continue;
    const auto [begin, end] = parsed.equal_range(bind->statement);
    for (auto each = begin; each != end; ++each) bodies.insert(each->second);
    const StatementRef* earlier = bind->statement.empty() ? &names.unnamed : names.named.find(bind->statement);
    const bool existed = earlier != nullptr && *earlier;
    if (begin == end && (!existed || !(*earlier)->complete)) source.behavior.dynamic = true;
    if (existed && (begin == end || !bind->statement.empty())) bodies.insert((*earlier)->body_to_prepare());
  }
  for (const std::string_view text : texts) read_statement(source, text, quoting, utf8);
  for (const std::string_view body : bodies) read_prepared(source, body, quoting, utf8);
  return source;
}

Evidence::Evidence(Subject subject) : subject_(std::move(subject)) {
  next_query();
}

void Evidence::restart_query() {
  query_ = unsent_;
}

void Evidence::committed() {
  subject_.repeatable.reset();
  next_query();
}

// Returns the names whose definitions have to be read first. Most databases have no object with such effects.
std::vector<std::string> Evidence::find_external_effects(const Source& statements) {
  const auto objects = definitions_.find(std::string(kExternalObjects));
  if (objects == definitions_.end()) return {std::string(kExternalObjects)};
  const bool exist = objects->second.read.behavior.external || objects->second.call.behavior.external;
  Reach reach = reach_of(exist ? statements.references : subject_.calls, definitions_, kUnknownVersions);
  acts_outside_ = reach.behavior.external || (exist && (reach.behavior.dynamic || statements.behavior.dynamic));
  return acts_outside_ ? std::vector<std::string>() : std::move(reach.missing);
}

void Evidence::next_query() {
  constexpr int kMostQueries = 64;
  static const Versions kNone;
  unsent_.reset();
  query_.reset();
  if (subject_.repeatable) {
    const std::vector<std::string> missing = find_external_effects(*subject_.repeatable);
    acts_outside_ = acts_outside_ || ++queries_ > kMostQueries;
    if (acts_outside_) return;
    if (!missing.empty()) {
      query_ = unsent_ = CatalogQuery::for_definitions(subject_.server, missing);
      return;
    }
    subject_.repeatable.reset();
  }
  const Catalog* catalog = subject_.catalog.get();
  const bool provable = subject_.statements && !subject_.statements->behavior.may_write() && catalog != nullptr;
  References roots = subject_.calls;
  if (provable)
    roots.insert(roots.end(), subject_.statements->references.begin(), subject_.statements->references.end());
  if (!provable && roots.empty()) return;
  reach_ = reach_of(roots, definitions_, catalog != nullptr ? catalog->versions() : kNone);
  kinds_ = reach_.behavior.kinds;
  if (++queries_ > kMostQueries)
    kinds_ = trace::anything;
  else if (!reach_.missing.empty())
    unsent_ = CatalogQuery::for_definitions(subject_.server, reach_.missing);
  else if (provable)
    prepare_proof(*subject_.statements, *catalog);
  query_ = unsent_;
}

// The calls are left out, because they include those of a later transaction that the pooler was still holding.
void Evidence::prepare_proof(const Source& statements, const Catalog& catalog) {
  reach_ = reach_of(statements.references, definitions_, catalog.versions());
  const Behavior& behavior = reach_.behavior;
  if (!reach_.missing.empty() || behavior.may_write() || behavior.unverifiable || subject_.follows_unread_ddl) return;
  if ((!subject_.standard_strings && behavior.has_body) || !catalog.predates(reach_, subject_.began_at)) return;
  unsent_ = CatalogQuery::for_versions(subject_.server, catalog.versions().total);
  add_identities(reach_, catalog.versions());
}

bool Evidence::answered() {
  if (query_->failed()) return false;
  if (query_->reads_versions()) {
    proves_read_ = query_->unchanged() || still_holds(reach_, query_->versions);
    query_.reset();
    return true;
  }
  definitions_.merge(query_->definitions);
  next_query();
  return true;
}

}  // namespace pgdba::pool
