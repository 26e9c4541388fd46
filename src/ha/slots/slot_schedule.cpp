#include "ha/slots/slot_schedule.h"

#include <algorithm>
#include <utility>

#include "ha/replica/topology.h"
#include "ha/slots/logical_slots.h"
#include "ha/waits.h"

namespace pgdba::ha {

namespace {

bool is_lock_holder(const model::ClusterView& cluster, const std::string& name) {
  return cluster.leader && cluster.leader->value == name;
}

bool has_published_slots(const SlotsInput& in, const model::Member& member) {
  if (!has_all_copies(*in.cluster, member)) return false;
  // A leader that runs Patroni or pgdba 1.0 publishes only positions.
  return std::ranges::all_of(in.config->slots, [&](const auto& slot) {
    const auto& [name, kind] = slot;
    const bool published = in.cluster->status && in.cluster->status->value.slots.contains(name);
    return !kind.logical || kind.failover || !published || member.logical_slots.contains(name);
  });
}

bool others_are_ready(const SlotsInput& in) {
  return std::ranges::all_of(in.cluster->members, [&](const auto& entry) {
    const std::string& name = entry.first;
    const model::Member& member = entry.second.value;
    const bool copies_slots = member.tags.may_lead() && !relay_chain(*in.cluster, name, member.tags).from_archive;
    if (name == in.self || is_lock_holder(*in.cluster, name) || !copies_slots) return true;
    return member.replication_state == "streaming" && (name > in.self || has_published_slots(in, member));
  });
}

}  // namespace

bool SlotPublication::is_urgent(const SlotsInput& in, const model::Status& current, BootTime measured_at) {
  std::erase_if(positions_, [&](const auto& entry) { return !current.slots.contains(entry.first); });
  if (!in.cluster->status) return false;
  const std::map<std::string, Lsn>& published = in.cluster->status->value.slots;
  bool urgent = current.logical_slots != in.cluster->status->value.logical_slots ||
                current.lost_slots != in.cluster->status->value.lost_slots;
  for (const auto& [name, lsn] : current.slots) {
    if (!in.config->slots.contains(name) && !current.logical_slots.contains(name)) continue;
    Position& position = positions_[name];
    if (position.lsn != lsn) position = {lsn, measured_at};
    const auto known = published.find(name);
    const bool settled = measured_at >= position.since + waits::kSlotsSettle;
    urgent = urgent || known == published.end() || (known->second != lsn && settled);
  }
  return urgent;
}

std::optional<BootTime> SlotCopyTurn::due(const SlotsInput& in, const std::set<std::string>& missing, BootTime now) {
  if (missing != missing_) {
    missing_ = missing;
    missing_since_ = now;
    others_ready_since_.reset();
  }
  if (missing.empty()) {
    backoff_.reset();
    return std::nullopt;
  }
  if (!others_are_ready(in)) {
    others_ready_since_.reset();
  } else if (!others_ready_since_) {
    others_ready_since_ = now;
  }
  const auto rank = std::ranges::count_if(in.cluster->members, [&](const auto& member) {
    return member.first < in.self && !is_lock_holder(*in.cluster, member.first);
  });
  const BootTime earliest = missing == attempted_ ? std::max(missing_since_, retry_at_) : missing_since_;
  const BootTime latest = earliest + rank * waits::kTurnToCopySlots;
  return std::clamp(others_ready_since_.value_or(latest), earliest, latest) + waits::kSlotsSettle;
}

void SlotCopyTurn::attempted(BootTime now) {
  if (std::exchange(attempted_, missing_) != missing_) backoff_.reset();
  retry_at_ = now + backoff_.next();
}

}  // namespace pgdba::ha
