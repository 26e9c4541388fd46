#include "xid_checker.h"

#include <algorithm>
#include <limits>

#include "base/text.h"
#include "world.h"

namespace pgdba::sim {

constexpr size_t kXidsPerStart = 32;

void XidChecker::on_assigned(int member, Xid xid) {
  const Postgres& pg = world_.node(member).pg;
  if (pg.starts().empty()) return;
  const size_t last = pg.starts().rfind(',') + 1;
  std::deque<Transaction>& recent = by_start_[pg.starts().substr(last, pg.starts().rfind(':') - last)];
  recent.push_back({xid, member, pg.server.life(), std::nullopt});
  if (recent.size() > kXidsPerStart) recent.pop_front();
  if (xid % kXidsPerStart == 0) check(member);
}

void XidChecker::on_committed(int member, RecordId record) {
  const Xid xid = world_.records[record].commits;
  const uint64_t life = world_.node(member).pg.server.life();
  for (auto& [token, recent] : by_start_) {
    for (Transaction& each : recent) {
      if (each.xid == xid && each.member == member && each.server_life == life && !each.commit) each.commit = record;
    }
  }
}

void XidChecker::check(int member) {
  const Postgres& pg = world_.node(member).pg;
  if (!pg.is_primary() || !pg.takes_clients() || pg.starts().empty()) return;
  const std::vector<std::string> entries = split(pg.starts(), ',');
  Xid lowest_later = std::numeric_limits<Xid>::max();
  bool next_is_known = true;
  for (size_t i = entries.size(); i-- > 0;) {
    const size_t colon = entries[i].find(':');
    if (next_is_known) check_start(member, entries[i].substr(0, colon), lowest_later);
    const auto boundary = parse_int(entries[i].substr(colon + 1));
    next_is_known = boundary.has_value();
    if (boundary) lowest_later = std::min(lowest_later, static_cast<Xid>(*boundary));
  }
}

void XidChecker::check_start(int member, const std::string& token, Xid boundary) {
  const Postgres& pg = world_.node(member).pg;
  for (const Transaction& each : by_start_[token]) {
    const XidStatus status = each.xid >= boundary ? XidStatus::aborted : pg.xid_status(each.xid);
    if (status == XidStatus::in_progress || status == XidStatus::future) continue;
    const bool committed = each.commit && holds(world_.records, pg.dir.wal, *each.commit);
    if (committed == (status == XidStatus::committed)) continue;
    world_.checkers.violate(
        "T", fmt::format("transaction {} of start {} is {} on {}, but pgdba.starts implies the opposite: {}", each.xid,
                         token, committed ? "committed" : "not committed", world_.name(member), pg.starts()));
  }
}

}  // namespace pgdba::sim
