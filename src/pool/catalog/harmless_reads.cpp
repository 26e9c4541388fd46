#include "pool/catalog/harmless_reads.h"

#include <algorithm>

#include "pool/sql/parser_dependence.h"

namespace pgdba::pool {

namespace {

using ReadVerdict = HarmlessReads::Verdict;

ReadVerdict verdict_of(const Behavior& behavior) {
  constexpr uint32_t kEndsWithTransaction = trace::parsing | trace::path;  // as a function's SET clause does
  if (behavior.dynamic) return std::unexpected(NotRouted::unknown_code);
  if (behavior.modifies || (behavior.kinds & ~kEndsWithTransaction) != 0)
    return std::unexpected(NotRouted::side_effects);
  if (behavior.depends_on_server) return std::unexpected(NotRouted::server_dependent);
  if (behavior.unverifiable || behavior.external) return std::unexpected(NotRouted::unknown_code);
  return {};
}

ReadVerdict verdict_of_reach(References references, Catalog& catalog) {
  references.push_back({std::string(kImplicitObjects)});
  ReadVerdict verdict;
  for (Reference& reference : references) {
    if (!catalog.versions().matters(reference)) continue;
    const SummaryRef* summary = catalog.summary_of(reference);
    if (summary == nullptr) {
      catalog.request(std::move(reference));
      verdict = std::unexpected(NotRouted::catalog_not_current);
    } else if (const ReadVerdict reached = verdict_of((*summary)->behavior); !reached) {
      return reached;
    }
  }
  return verdict;
}

ReadVerdict verdict_of_statement(std::string_view statement, Catalog& catalog) {
  std::optional<Source> source = read_query(statement.substr(0, statement.find('\0')));
  if (!source) return std::unexpected(NotRouted::not_a_query);
  add_parameter_types(source->references, statement);
  return verdict_of(source->behavior).and_then([&] {
    return verdict_of_reach(std::move(source->references), catalog);
  });
}

}  // namespace

ReadVerdict HarmlessReads::examine(std::string_view statement, bool utf8, Catalog& catalog) {
  constexpr size_t kMostVerdicts = 1024, kLongestKept = 8192;
  if (!begins_query(statement)) return std::unexpected(NotRouted::not_a_query);
  if (!utf8 && !is_plain(statement.substr(0, statement.find('\0')))) return std::unexpected(NotRouted::unknown_code);
  if (catalog_ != &catalog || generation_ != catalog.generation() || verdicts_.size() >= kMostVerdicts)
    verdicts_.clear();
  catalog_ = &catalog;
  generation_ = catalog.generation();
  if (const auto known = verdicts_.find(statement); known != verdicts_.end()) return known->second;
  const Verdict verdict = verdict_of_statement(statement, catalog);
  if (verdict != std::unexpected(NotRouted::catalog_not_current) && statement.size() <= kLongestKept)
    verdicts_.emplace(statement, verdict);
  return verdict;
}

}  // namespace pgdba::pool
