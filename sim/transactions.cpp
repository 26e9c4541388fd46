// The transaction IDs of a simulated primary.
#include <algorithm>

#include "postgres.h"
#include "world.h"

namespace pgdba::sim {

void Postgres::recover_xids() {
  next_xid_ = world_.records[dir.wal.back()].next_xid;
  open_xids_.clear();
}

// It commits without a standby, before the agent can query the new primary.
void Postgres::run_background_worker() {
  if (world_.options.xid_boundaries) append(Record::Kind::other, next_xid_++);
}

Xid Postgres::assign_xid() {
  const Xid xid = next_xid_++;
  open_xids_.insert(xid);
  world_.xid_checker.on_assigned(member_, xid);
  return xid;
}

XidStatus Postgres::xid_status(Xid xid) const {
  if (xid >= next_xid_) return XidStatus::future;
  if (open_xids_.contains(xid)) return XidStatus::in_progress;
  const Records& records = world_.records;
  const auto first = std::ranges::partition_point(dir.wal, [&](RecordId id) { return records[id].next_xid <= xid; });
  const bool committed = std::any_of(first, dir.wal.end(), [&](RecordId id) { return records[id].commits == xid; });
  return committed ? XidStatus::committed : XidStatus::aborted;
}

std::vector<model::StartRecord> Postgres::find_starts(Lsn from, bool saw_promotion) const {
  std::vector<model::StartRecord> found;
  if (index_of(from) < dir.oldest) return found;
  for (size_t i = index_of(from); i < dir.wal.size(); ++i) {
    const Record& record = world_.records[dir.wal[i]];
    const bool promotion = record.kind == Record::Kind::end_of_recovery;
    if (!promotion && !record.ends_crash_recovery && record.kind != Record::Kind::shutdown) continue;
    found.push_back({record.timeline, record.end, record.next_xid});
    if (promotion && (!saw_promotion || record.timeline != timeline())) found.back().next_xid.reset();
  }
  if (!found.empty() && !world_.options.rules.t3_boundary_from_wal) found.back().next_xid = next_xid_;
  return found;
}

}  // namespace pgdba::sim
