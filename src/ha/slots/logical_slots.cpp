#include "ha/slots/logical_slots.h"

#include <algorithm>
#include <vector>

#include "base/text.h"

namespace pgdba::ha {

bool is_ignored(const model::Slot& slot, const model::DynamicConfig& config) {
  return std::ranges::any_of(config.ignore_slots,
                             [&](const model::SlotFilter& filter) { return filter.matches(slot); });
}

// pg_SUBSCRIPTION_sync_TABLE_SYSTEM
bool is_table_sync_slot(const model::Slot& slot) {
  const std::vector<std::string> parts = split(slot.name, '_');
  const auto is_number = [&](size_t at) { return parts[at].find_first_not_of("0123456789") == std::string::npos; };
  return parts.size() == 5 && parts[0] == "pg" && parts[2] == "sync" && is_number(1) && is_number(3) && is_number(4);
}

bool is_protected(const model::Slot& slot, const model::DynamicConfig& config) {
  // A slot has no position until its creation has finished. One that pgdba made goes with its declaration.
  return config.postgresql.use_slots && slot.kind.logical && !slot.temporary && !slot.lost && slot.confirmed.valid() &&
         (!slot.made || config.slots.contains(slot.name)) && !is_ignored(slot, config) && !is_table_sync_slot(slot);
}

const model::SlotDefinition* published_definition(const model::ClusterView& cluster, const std::string& name) {
  if (!cluster.status) return nullptr;
  const auto& published = cluster.status->value.logical_slots;
  const auto found = published.find(name);
  return found == published.end() ? nullptr : &found->second;
}

bool is_superseded(const SlotsInput& in, const model::Slot& slot) {
  const model::SlotDefinition* original = published_definition(*in.cluster, slot.name);
  return original != nullptr && *original != slot.definition();
}

// PostgreSQL's own copy is temporary until the original has passed its start, and a promotion then discards it.
bool is_usable_copy(const SlotsInput& in, const model::Slot& slot) {
  const bool has_original =
      in.config->slots.contains(slot.name) || published_definition(*in.cluster, slot.name) != nullptr;
  return has_original && slot.kind.logical && !slot.lost && !slot.temporary && !is_superseded(in, slot);
}

std::set<std::string> usable_copies(const SlotsInput& in) {
  std::set<std::string> names;
  for (const model::Slot& slot : in.pg->slots) {
    if (is_usable_copy(in, slot)) names.insert(slot.name);
  }
  return names;
}

bool has_all_copies(const model::ClusterView& cluster, const model::Member& member) {
  return !cluster.status || std::ranges::all_of(cluster.status->value.logical_slots, [&](const auto& slot) {
    return member.logical_slots.contains(slot.first);
  });
}

}  // namespace pgdba::ha
