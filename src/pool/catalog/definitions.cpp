#include "pool/catalog/definitions.h"

#include <algorithm>
#include <set>

namespace pgdba::pool {

VersionKey version_key(std::string_view name, Use use) {
  return (static_cast<VersionKey>(std::hash<std::string_view>{}(name)) << 3U) | static_cast<VersionKey>(use);
}

VersionKey identity_key(VersionKey key) {
  return read_key(key) | 2U;
}

bool has_more_tables(int64_t before, int64_t after) {
  return after >> 32U > before >> 32U;
}

int64_t Versions::of(VersionKey key) const {
  const auto found = by_key.find(key);
  return found == by_key.end() ? 0 : found->second;
}

bool Versions::matters(const Reference& reference) const {
  return !complete || reference.call == Call::certain || by_key.contains(version_key(reference.name, Use::read)) ||
         (reference.use == Use::write && by_key.contains(version_key(reference.name, Use::write)));
}

bool Reach::holds_for(const Versions& versions) const {
  return std::ranges::all_of(basis, [&](const auto& each) { return versions.of(each.first) == each.second; });
}

Reach reach_of(std::span<const Reference> roots, const Definitions& definitions, const Versions& versions) {
  constexpr size_t kMostReferences = 20'000;
  Reach reach;
  const Reference implicit{std::string(kImplicitObjects)};
  std::vector<const Reference*> pending{&implicit};
  for (const Reference& root : roots) pending.push_back(&root);
  std::set<Reference> visited;
  std::set<VersionKey> keys;
  std::set<std::string> missing;
  const auto follow = [&](const Source& source) {
    reach.behavior.add(source.behavior);
    for (const Reference& next : source.references) pending.push_back(&next);
  };
  while (!pending.empty()) {
    const Reference& reference = *pending.back();
    pending.pop_back();
    if (!visited.insert(reference).second) continue;
    if (visited.size() > kMostReferences) {
      reach.behavior.dynamic = true;
      return reach;
    }
    keys.insert({version_key(reference.name, Use::read), version_key(reference.name, reference.use)});
    if (!versions.matters(reference)) continue;
    const auto found = definitions.find(reference.name);
    if (found == definitions.end()) {
      missing.insert(reference.name);
      continue;
    }
    follow(found->second.read);
    if (reference.call > Call::field || (reference.call == Call::field && found->second.has_unary_function))
      follow(found->second.call);
    if (reference.use == Use::write) follow(found->second.write);
  }
  for (const VersionKey key : keys) reach.basis.emplace_back(key, versions.of(key));
  reach.missing.assign(missing.begin(), missing.end());
  return reach;
}

}  // namespace pgdba::pool
