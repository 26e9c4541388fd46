// Slots and the WAL that they keep: the part of Postgres that forgets.
//
// A server removes what is older than its last checkpoint and than every slot of its own; a slot that is too far behind
// (max_slot_wal_keep_size) is lost and holds nothing any more. A standby whose next record is gone, or that has no slot
// to stream through, is turned away.
#include <algorithm>

#include "world.h"

namespace pgdba::sim {

namespace {

bool in_use(const std::vector<std::shared_ptr<Connection>>& senders, const std::string& slot) {
  return std::ranges::any_of(senders, [&](const auto& c) {
    return c->up_open && !c->is_clone && model::slot_name(c->application_name) == slot;
  });
}

}  // namespace

size_t Postgres::index_of(Lsn next) const {
  auto after = std::ranges::partition_point(dir.wal, [&](RecordId id) { return world_.records[id].end <= next; });
  return static_cast<size_t>(after - dir.wal.begin());
}

void Postgres::remove_old_wal() {
  if (!answers() || dir.wal.empty()) return;
  dir.checkpoint = phase_ == Phase::primary
                       ? dir.wal.size() - 1
                       : std::max(dir.checkpoint, std::min(recovery_.replayed, dir.wal.size()) - 1);
  size_t keep = dir.checkpoint;
  for (auto& [name, slot] : dir.slots) {
    if (slot.lost) continue;
    if (slot.logical && phase_ == Phase::primary) slot.restart = end();  // its reader keeps up
    const size_t from = index_of(slot.restart);
    if (from + world_.plan.slot_keeps < dir.wal.size()) {
      slot.lost = true;
      world_.note("{}: slot {} is lost", world_.name(member_), name);
    } else {
      keep = std::min(keep, from);
    }
  }
  dir.oldest = std::max(dir.oldest, keep);
}

void Postgres::remove_wal_every(Duration pause) {
  world_.events.after(pause, [this, pause] {
    remove_old_wal();
    remove_wal_every(pause);
  });
}

bool Postgres::may_stream(const std::string& name, size_t next) const {
  if (member_ >= world_.plan.members) return next >= dir.oldest;
  auto slot = dir.slots.find(model::slot_name(name));
  return slot != dir.slots.end() && !slot->second.lost && next >= dir.oldest;
}

void Postgres::note_confirmed(const Connection& connection) {
  auto slot = dir.slots.find(model::slot_name(connection.application_name));
  if (slot != dir.slots.end() && !connection.is_clone)
    slot->second.restart = std::max(slot->second.restart, connection.flushed);
}

bool Postgres::sync_slots(const ha::SyncSlots& wanted) {
  if (!answers()) return false;
  for (const std::string& name : wanted.drop) {
    if (!in_use(senders_, name)) dir.slots.erase(name);
  }
  const size_t redo = std::min(dir.checkpoint, dir.wal.size() - 1);
  for (const std::string& name : wanted.make) {
    auto [slot, is_new] = dir.slots.try_emplace(name);
    if (is_new) slot->second.restart = redo == 0 ? Lsn{} : world_.records[dir.wal[redo - 1]].end;
  }
  for (const auto& [name, to] : wanted.advance) {
    auto slot = dir.slots.find(name);
    if (slot != dir.slots.end() && !in_use(senders_, name)) slot->second.restart = std::max(slot->second.restart, to);
  }
  return true;
}

bool Postgres::tend_logical_slots(const ha::TendLogicalSlots& wanted) {
  if (!answers() || (phase_ != Phase::primary && !wanted.make.empty())) return false;
  for (const auto& [name, kind] : wanted.make)
    dir.slots.try_emplace(name, DataDirectory::Slot{end(), false, kind.logical});
  for (const auto& [name, to] : wanted.advance) {
    auto slot = dir.slots.find(name);
    if (slot != dir.slots.end()) slot->second.restart = std::max(slot->second.restart, to);
  }
  return true;
}

void Postgres::take_slots(const std::set<std::string>& names, const Postgres& from) {
  for (const std::string& name : names) {
    auto slot = from.dir.slots.find(name);
    if (slot != from.dir.slots.end() && !slot->second.lost) dir.slots[name] = slot->second;
  }
}

void Postgres::look_at_slots(model::PgAnswers& answers) const {
  answers.starved = phase_ == Phase::recovery && recovery_.exhausted && !receiver_;
  answers.redo_lsn =
      dir.wal.empty() ? Lsn{} : world_.records[dir.wal[std::min(dir.checkpoint, dir.wal.size() - 1)]].end;
  for (const auto& [name, slot] : dir.slots) {
    model::Slot& out = answers.slots.emplace_back();
    out.name = name;
    out.restart = slot.restart;
    if (slot.logical) {
      out.kind = kLogicalSlot;
      out.confirmed = slot.restart;
    }
    out.lost = slot.lost;
    out.made = true;
    out.active = in_use(senders_, name);
  }
}

}  // namespace pgdba::sim
