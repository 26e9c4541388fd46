#include "pool/catalog/catalog.h"

#include <algorithm>
#include <unordered_set>
#include <utility>

namespace pgdba::pool {

namespace {

constexpr size_t kMostDefinitions = 100'000, kMostChanges = 100'000;

}  // namespace

bool Catalog::predates(const Reach& reach, int64_t time) const {
  const auto is_older = [&](VersionKey key) {
    const auto found = changed_at_.find(key);
    return found == changed_at_.end() || found->second <= time;
  };
  return known() && unchanged_since_ <= time && std::ranges::all_of(reach.basis, [&](const auto& each) {
           return is_older(each.first) && is_older(identity_key(each.first));
         });
}

void Catalog::confirm(DdlCounts ddl, int64_t expires_at) {
  validity_ = {expires_at, ddl};
  if (!needs_survey()) survey_validity_ = validity_;
  interim_ = nullptr;
}

void Catalog::replace_survey(Survey survey) {
  survey_ = std::move(survey);
  survey_generation_ = generation_;
}

std::shared_ptr<Definitions> Catalog::interim_definitions(int64_t now) {
  const DdlCounts ddl = ddl_counts();
  if (!interim_ || now >= interim_validity_.expires_at || interim_validity_.ddl.code != ddl.code) {
    interim_ = std::make_shared<Definitions>();
    interim_validity_ = {now + kLifetime, ddl};
  }
  return interim_;
}

void Catalog::replace_versions(Versions versions, int64_t now) {
  if (known() && versions.total == versions_.total) return;
  std::vector<VersionKey> changed;
  for (const auto& [key, version] : versions.by_key) {
    if (versions_.of(key) != version) changed.push_back(key);
  }
  for (const auto& [key, version] : versions_.by_key) {
    if (!versions.by_key.contains(key)) changed.push_back(key);
  }
  if (!known() || changed_at_.size() + changed.size() > kMostChanges) {
    changed_at_.clear();
    unchanged_since_ = now;
  } else {
    for (const VersionKey key : changed) {
      if (!is_identity_key(key) || !has_more_tables(versions_.of(key), versions.of(key))) changed_at_[key] = now;
    }
  }
  versions_ = std::move(versions);
  caches_sequences_ = versions_.of(version_key(kCachedSequences, Use::read)) != 0;
  ++generation_;
  forget(changed);
}

// A view or a trigger refers to objects by OID, so its references are outdated when one of them is renamed.
void Catalog::forget(const std::vector<VersionKey>& changed) {
  std::unordered_set<VersionKey> names;
  for (const VersionKey key : changed) {
    if (!is_identity_key(key)) names.insert(read_key(key));
  }
  const auto has_changed = [&](const std::string& name) {
    return names.contains(read_key(version_key(name, Use::read)));
  };
  std::erase_if(definitions_, [&](const auto& each) {
    return has_changed(each.first) || std::ranges::any_of(each.second.read.references, has_changed, &Reference::name) ||
           std::ranges::any_of(each.second.call.references, has_changed, &Reference::name) ||
           std::ranges::any_of(each.second.write.references, has_changed, &Reference::name);
  });
  std::erase_if(summaries_, [&](const auto& each) {
    return std::ranges::any_of(each.second->basis,
                               [&](const auto& key) { return names.contains(read_key(key.first)); });
  });
}

void Catalog::add(Definitions definitions) {
  if (definitions_.size() > kMostDefinitions) {
    definitions_.clear();
    summaries_.clear();
  }
  definitions_.merge(definitions);
}

void Catalog::request(Reference reference) {
  constexpr size_t kMostRequested = 500;
  if (requested_.size() < kMostRequested && !std::ranges::contains(requested_, reference))
    requested_.push_back(std::move(reference));
}

const SummaryRef* Catalog::summary_of(const Reference& reference) {
  const VersionKey key = summary_key(reference);
  if (const auto found = summaries_.find(key); found != summaries_.end()) return &found->second;
  const auto own = definitions_.find(reference.name);
  if (own == definitions_.end()) return nullptr;
  const Reference root{reference.name, reference.use,
                       reference.call == Call::possible ? Call::certain : reference.call};
  Summary summary{reach_of({&root, 1}, definitions_, versions_),
                  own->second.has_stable_c_function && !own->second.has_other_function};
  if (!summary.missing.empty()) return nullptr;
  return &summaries_.emplace(key, std::make_shared<const Summary>(std::move(summary))).first->second;
}

}  // namespace pgdba::pool
