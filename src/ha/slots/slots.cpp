#include "ha/slots/slots.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "ha/replica/topology.h"
#include "ha/slots/logical_slots.h"
#include "model/tags.h"

namespace pgdba::ha {

using model::Slot;

namespace {

constexpr uint64_t kSegment = 16ULL << 20;  // WAL is removed in such pieces (as initdb makes them): less is no gain
constexpr uint64_t kMuch = 1ULL << 30;      // max_wal_size by default: what a server keeps anyway

// A synchronous standby streams until it has left the sync set.
bool needs_no_slot(const model::ClusterView& cluster, const std::string& name, const model::Member& member) {
  return model::is_nostream(member.tags) && !(cluster.sync && cluster.sync->value.standbys.contains(name));
}

// A running member that does not stream may be falling back from its relay to the leader.
bool streams_from_here(const SlotsInput& in, const std::string& name, const model::Member& member) {
  const RelayChain chain = relay_chain(*in.cluster, name, member.tags);
  if (!in.leads) return !chain.relays.empty() && chain.relays.front() == in.self;
  return usable_relay(*in.cluster, *in.config, name, member.tags).empty() ||
         (member.state == model::PgState::running && member.replication_state != "streaming");
}

Lsn end_of_wal(const model::PgAnswers& pg) {
  return pg.in_recovery ? pg.replay_lsn : pg.flush_lsn;
}

const Slot* find(const model::PgAnswers& pg, const std::string& name) {
  auto found = std::ranges::find(pg.slots, name, &Slot::name);
  return found == pg.slots.end() ? nullptr : &*found;
}

bool is_published(const model::ClusterView& cluster, const std::string& name) {
  if (!cluster.status) return false;
  const model::Status& status = cluster.status->value;
  return status.slots.contains(name) || status.logical_slots.contains(name) || status.lost_slots.contains(name);
}

// The slots that consumers have created on the primary, as that server or its `status` key shows them.
model::DeclaredSlots consumer_slots(const SlotsInput& in) {
  model::DeclaredSlots out;
  if (!in.adopts) return out;
  if (!in.pg->in_recovery) {
    for (const Slot& slot : in.pg->slots) {
      if (is_protected(slot, *in.config)) out[slot.name] = slot.kind;
    }
  } else if (!in.leads && in.cluster->status) {
    for (const auto& [name, definition] : in.cluster->status->value.logical_slots) out[name].logical = true;
  }
  return out;
}

// Reading changes by SQL advances the slot at once, but the pooler delivers them only after the synchronous standbys
// have flushed them. Until then, the copies stay where they are. 0: no position can be published yet.
Lsn position_for_copies(const SlotsInput& in, const Slot& slot) {
  if (!slot.kind.logical || !in.replicated || slot.confirmed <= *in.replicated) return slot.position();
  if (!in.cluster->status || is_superseded(in, slot)) return {};
  const std::map<std::string, Lsn>& published = in.cluster->status->value.slots;
  const auto previous = published.find(slot.name);
  return previous == published.end() ? Lsn{} : std::min(previous->second, slot.confirmed);
}

// A leader that runs Patroni 3 does not publish the positions of member slots.
bool follows_without_slot_status(const model::ClusterView& cluster, const std::string& name,
                                 const model::Member& member) {
  const auto leader = cluster.members.find(cluster.leader ? cluster.leader->value : "");
  return leader != cluster.members.end() && !leader->second.value.runs_pgdba() &&
         !cluster.status->value.slots.contains(model::slot_name(name)) && member.state == model::PgState::running &&
         member.timeline == leader->second.value.timeline;
}

// Empty if the slot is meant to be inactive: pgdba advances a replica's copy of the leader's slot, and the leader's
// slot for a member that streams from a relay. After a bulk load they can be gigabytes behind until the next
// restartpoint.
std::string advice_on_inactive_slot(const SlotsInput& in, const Slot& slot) {
  const bool declared = in.config->slots.contains(slot.name);
  const auto member = std::ranges::find_if(
      in.cluster->members, [&](const auto& entry) { return model::slot_name(entry.first) == slot.name; });
  const bool registered = member != in.cluster->members.end();
  const bool copy = !in.leads && (slot.synced || (slot.adopted && !is_ignored(slot, *in.config)));
  const bool managed = slot.made || copy || (in.config->postgresql.use_slots && (declared || registered));
  if (!managed) return fmt::format("if it is no longer needed, run: select pg_drop_replication_slot('{}')", slot.name);
  if (!in.leads) return {};
  if (declared) return fmt::format("if it is no longer needed, run: pgdba cluster config set slots.{}=null", slot.name);
  if (!registered) return "it belongs to an absent member, and is dropped after member_slots_ttl";
  if (member->second.value.replication_state == "streaming") return {};
  return fmt::format("member {} needs that WAL and is not streaming", member->first);
}

}  // namespace

void Slots::note_members(const SlotsInput& in, BootTime now, BootTime tenure) {
  if (tenure != tenure_) {
    tenure_ = tenure;
    last_seen_.clear();
    expired_.clear();
    had_.clear();
    if (in.cluster->status) {
      for (const std::string& name : in.cluster->status->value.retain_slots) last_seen_[name] = now;
    } else {
      // An etcd that has lost its data names nobody. What was made here was made for somebody.
      for (const Slot& slot : in.pg->slots) {
        if (slot.made && !slot.kind.logical && !in.config->slots.contains(slot.name)) last_seen_[slot.name] = now;
      }
    }
  }
  std::erase_if(had_, [&](const std::string& name) { return !is_published(*in.cluster, name); });
  for (const Slot& slot : in.pg->slots) {
    if (!in.pg->in_recovery) had_.insert(slot.name);
  }
  // What is declared goes with its declaration, though it passed for a member's while there was no configuration.
  for (const auto& [name, kind] : in.config->slots) last_seen_.erase(name);
  for (const auto& [name, member] : in.cluster->members) {
    last_seen_[model::slot_name(name)] = now;
    if (needs_no_slot(*in.cluster, name, member.value)) last_seen_.erase(model::slot_name(name));
  }
  std::erase_if(expired_, [&](const std::string& name) { return !find(*in.pg, name); });
  for (auto it = last_seen_.begin(); it != last_seen_.end();) {
    const bool over = now >= it->second + in.config->member_slots_ttl && it->second != now;
    if (over) expired_.insert(it->first);
    if (!over) expired_.erase(it->first);
    it = over ? last_seen_.erase(it) : std::next(it);
  }
}

std::map<std::string, Slots::Wanted> Slots::wanted(const SlotsInput& in) const {
  std::map<std::string, Wanted> out;
  if (!in.config->postgresql.use_slots) return out;
  const bool candidate = in.leads || in.may_lead;
  const bool may_vote = in.config->synchronous_mode != model::SyncMode::off;
  const bool everywhere = in.config->member_slots_ttl > Duration{} && (candidate || may_vote);
  const model::Status* status = in.cluster->status && !in.leads ? &in.cluster->status->value : nullptr;
  if (everywhere) {
    if (in.leads) {
      for (const auto& [name, seen] : last_seen_) out[name].member = true;
    } else if (status) {
      for (const std::string& name : status->retain_slots) out[name].member = true;
    }
  }
  bool from_archive = false;  // no hot standby feedback reaches the primary, so a logical slot would become invalid
  for (const auto& [name, member] : in.cluster->members) {
    const model::Member& m = member.value;
    if (name == in.self) from_archive = relay_chain(*in.cluster, name, m.tags).from_archive;
    const bool reads_here = streams_from_here(in, name, m);
    if (needs_no_slot(*in.cluster, name, m) || (!reads_here && !everywhere)) {
      out.erase(model::slot_name(name));
      continue;
    }
    Wanted& it = out[model::slot_name(name)];
    it.member = true;
    it.reads_here = reads_here;
    // Only its member key shows the position of a member that streams from a relay.
    if (!reads_here && m.replication_state == "streaming" && !model::replicates_from(m.tags).empty())
      it.position = m.xlog_location;
    if (!reads_here && status && follows_without_slot_status(*in.cluster, name, m)) it.position = m.xlog_location;
  }
  if (candidate) {
    for (const auto& [name, kind] : in.config->slots) {
      if (!kind.logical || !from_archive) out[name].kind = kind;
    }
    for (const auto& [name, kind] : consumer_slots(in)) {
      if (!from_archive && !out.contains(name)) out[name].kind = kind;
    }
  }
  out.erase(model::slot_name(in.self));
  if (!status) return out;
  for (auto& [name, it] : out) {
    if (auto known = status->slots.find(name); known != status->slots.end())
      it.position = std::max(it.position.value_or(Lsn{}), known->second);
    if (const model::SlotDefinition* original = published_definition(*in.cluster, name))
      it.kind.failover = original->failover;
  }
  return out;
}

// On the leader, an adopted slot is the original, which belongs to its consumer.
bool Slots::is_ours(const SlotsInput& in, const Slot& slot) const {
  return slot.made || (slot.adopted && !in.leads) || (!slot.kind.logical && expired_.contains(slot.name));
}

// Of a declared logical slot that the primary lacks: whether an earlier leader had it.
bool Slots::is_left_behind(const SlotsInput& in, const std::string& name) const {
  return !had_.contains(name) && is_published(*in.cluster, name);
}

void Slots::plan_drops(const SlotsInput& in, const std::map<std::string, Wanted>& wishes, SlotsPlan& out) const {
  const model::PgAnswers& pg = *in.pg;
  for (const Slot& slot : pg.slots) {
    const bool synced = slot.synced && pg.in_recovery;  // the flag outlasts a promotion
    if (slot.temporary || slot.active || synced || in.paused || is_ignored(slot, *in.config)) continue;
    auto wish = wishes.find(slot.name);
    const bool is_wanted = wish != wishes.end() && wish->second.kind.logical == slot.kind.logical;
    // The primary's own copy is the true one, and PostgreSQL makes none here while this one is in its way.
    const bool leftover = pg.in_recovery && !in.leads && slot.kind.failover && (pg.syncs_slots || !is_wanted);
    const bool certain = in.leads || in.cluster->status;  // whom the leader keeps WAL for
    if (leftover || (!is_wanted && certain && is_ours(in, slot))) out.drop.push_back(slot.name);
    if (leftover || !is_wanted) continue;
    // A reader that went on from a logical slot made anew would miss changes and not know it. A copy is made again.
    const bool useless = slot.lost && (!slot.kind.logical || pg.in_recovery);
    // No standby reads from here: what held rows for one while this node led would hold them for ever, by our own
    // feedback.
    const bool reads_elsewhere =
        in.leads ? wish->second.position.has_value() : pg.in_recovery && !wish->second.reads_here;
    const bool holds_back = reads_elsewhere && !slot.kind.logical && slot.holds_rows;
    const bool unreserved = !slot.kind.logical && slot.restart == Lsn{} && in.config->slots.contains(slot.name);
    const bool superseded = !in.leads && slot.kind.logical && is_superseded(in, slot);
    if (useless || holds_back || unreserved || superseded) out.drop.push_back(slot.name);
  }
}

void Slots::plan_logical(const SlotsInput& in, const std::string& name, const Wanted& wish, SlotsPlan& out) const {
  const model::PgAnswers& pg = *in.pg;
  const Slot* slot = find(pg, name);
  const bool gone = slot == nullptr || std::ranges::contains(out.drop, name);
  if (!gone && !in.config->slots.contains(name) && (slot->made || !slot->adopted)) out.adopt.insert(name);
  if (!pg.in_recovery) {
    if (gone && is_left_behind(in, name)) {
      out.left_behind.insert(name);
    } else if (gone) {
      out.make_logical[name] = wish.kind;
    }
    return;
  }
  if (in.leads || !wish.position) return;
  if (gone || !is_usable_copy(in, *slot)) out.not_copied.insert(name);
  if ((wish.kind.failover && pg.syncs_slots) || (!gone && slot->synced)) return;  // PostgreSQL maintains the copy
  const Lsn to = std::min(*wish.position, pg.replay_lsn);
  if (gone) {
    out.copy.insert(name);
  } else if (!slot->active && to > slot->confirmed) {
    out.advance_logical[name] = to;
  }
}

SlotsPlan Slots::plan(const SlotsInput& in) const {
  SlotsPlan out;
  const model::PgAnswers& pg = *in.pg;
  const std::map<std::string, Wanted> wishes = wanted(in);
  plan_drops(in, wishes, out);
  // A slot that a user creates later under such a name is not pgdba's.
  for (const std::string& name : pg.vanished_slots) {
    if (!wishes.contains(name)) out.forget.insert(name);
  }
  for (const auto& [name, wish] : wishes) {
    const Slot* slot = find(pg, name);
    const bool gone = !slot || std::ranges::find(out.drop, name) != out.drop.end();
    if (slot && (slot->kind.logical != wish.kind.logical || is_ignored(*slot, *in.config))) continue;
    if (!wish.kind.logical) {
      if (gone || (wish.member && !slot->made)) out.make.insert(name);
      if (gone || slot->active || !wish.position) continue;
      // After this node's promotion, a rewound member replays from the last checkpoint before the fork. The leader's
      // slot retains that WAL.
      const bool for_rewind = !in.config->slots.contains(name) &&
                              (!in.cluster->leader || name == model::slot_name(in.cluster->leader->value));
      const Lsn to = std::min(*wish.position, for_rewind ? pg.redo_lsn : end_of_wal(pg));
      const uint64_t step = for_rewind ? kSegment : 1;
      if (slot->restart.bytes != 0 && to.bytes / step > slot->restart.bytes / step) out.advance[name] = to;
      continue;
    }
    plan_logical(in, name, wish, out);
  }
  return out;
}

model::Status Slots::status(const SlotsInput& in) const {
  model::Status out;
  out.optime = in.pg->flush_lsn;
  const std::string own = model::slot_name(in.self);
  for (const auto& [name, wish] : wanted(in)) {
    const Slot* slot = find(*in.pg, name);
    if (slot && !slot->lost && slot->position().bytes != 0) {
      if (const Lsn position = position_for_copies(in, *slot); position.valid()) out.slots[name] = position;
      if (wish.kind.logical && slot->kind.logical) out.logical_slots[name] = slot->definition();
    } else if (wish.kind.logical && (slot ? slot->lost : is_left_behind(in, name))) {
      out.lost_slots.insert(name);
    }
    if (wish.member && !in.config->slots.contains(name)) out.retain_slots.push_back(name);
  }
  out.slots[own] = out.optime;
  if (!in.config->slots.contains(own)) out.retain_slots.push_back(own);
  if (in.config->member_slots_ttl == Duration{}) out.retain_slots.clear();
  std::ranges::sort(out.retain_slots);
  return out;
}

model::Conditions Slots::warnings(const SlotsInput& in) {
  model::Conditions out;
  for (const Slot& slot : in.pg->slots) {
    if (slot.active || slot.temporary) continue;
    const std::string advice = advice_on_inactive_slot(in, slot);
    if (advice.empty()) continue;
    const Lsn end = end_of_wal(*in.pg);
    // A consumer cannot replace what max_slot_wal_keep_size removes, so its warning precedes the default limits.
    const uint64_t threshold = slot.kind.logical ? kMuch / 2 : kMuch;
    if (slot.lost && slot.kind.logical) {
      out.push_back(model::condition("slot_lost", slot.name));
    } else if (!slot.lost && slot.restart.bytes != 0 && end.bytes >= slot.restart.bytes + threshold) {
      const double size = static_cast<double>(end.bytes - slot.restart.bytes) / static_cast<double>(kMuch);
      out.push_back(model::condition("slot_retains_wal", slot.name, fmt::format("{:.1f} GB", size), advice));
    }
  }
  return out;
}

}  // namespace pgdba::ha
