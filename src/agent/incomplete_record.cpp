#include "agent/incomplete_record.h"

#include <fmt/format.h>

#include <algorithm>

#include "model/tags.h"
#include "net/log.h"
#include "wire/probe_sql.h"

namespace pgdba::agent {

namespace {

constexpr int kSecondsWithoutStream = 3;
constexpr uint64_t kLargestRecord = uint64_t{1} << 30;

// The last WAL position whose segment may be skipped; invalid if none.
Lsn skip_limit(const model::ClusterView& cluster, const model::LocalPg& pg, const std::string& self) {
  if (!pg.answers || pg.answers->in_recovery) return {};
  const auto start = pg.timeline_starts.find(pg.answers->timeline);
  if (start == pg.timeline_starts.end() || !start->second.valid()) return {};
  const Lsn fork = start->second;
  const auto& senders = pg.answers->replication;
  Lsn limit;
  for (const auto& [name, key] : cluster.members) {
    const model::Member& member = key.value;
    const bool runs = member.state == model::PgState::running || member.state == model::PgState::starting;
    // The WAL receiver of PostgreSQL 18 stays connected while it waits, and can appear to stream.
    const auto sender = std::ranges::find(senders, name, &model::ReplicationRow::application_name);
    const bool streams = sender == senders.end() ? member.replication_state == "streaming" : sender->state != "startup";
    if (name == self || !runs || streams || model::is_nostream(member.tags)) continue;
    // An agent reports no position while PostgreSQL requests WAL beyond what it has replayed.
    const bool requests_later_wal = !member.xlog_location || *member.xlog_location > pg.answers->flush_lsn;
    if (member.replay_lsn == fork && requests_later_wal) return Lsn{fork.bytes + kLargestRecord};
    limit = fork;
  }
  return limit;
}

// False: the primary has already passed the segments that can hold the record.
Task<Result<bool>> skip_segment(pg::Server& server, Lsn limit) {
  const BootTime deadline = server.loop().after(10s);
  net::PgConnection db(server.loop());
  const auto open = co_await server.connect(db, server.local_target("pgdba"), deadline);
  if (!open) co_return tl::unexpected(open.error());
  const std::string sql = fmt::format(
      "SELECT pg_switch_wal() FROM pg_size_bytes(current_setting('wal_segment_size')) size"
      " WHERE div(pg_current_wal_lsn() - '0/0'::pg_lsn, size) <= div({}, size)",
      limit.bytes);
  const auto switched = co_await db.query(sql, {}, deadline);
  if (!switched) co_return tl::unexpected(switched.error());
  if (switched->empty()) co_return false;
  log::info("postgres", "switched to a new WAL segment, because a standby may be waiting for it");
  const auto written = co_await db.query(wire::probe_transaction(), {}, deadline);
  if (!written) co_return tl::unexpected(written.error());
  co_return true;
}

}  // namespace

Task<void> skip_incomplete_records(rest::Node& node, LocalPg& local, const Surroundings& surroundings) {
  Lsn passed, limit;
  for (int seconds = 0;;) {
    co_await local.server().loop().sleep_for(1s);
    const bool leads = node.cluster() != nullptr && node.believes_leader() && !node.dynamic().pause;
    const Lsn current = leads ? skip_limit(*node.cluster(), local.reading(), local.settings().name) : Lsn{};
    limit = seconds == 0 ? current : std::max(limit, current);
    seconds = current.valid() ? seconds + 1 : 0;
    if (seconds < kSecondsWithoutStream) continue;
    seconds = 0;
    if (limit == passed || !full_disk_problems(surroundings).empty()) continue;
    const auto skipped = co_await skip_segment(local.server(), limit);
    if (!skipped) log::warning("postgres", "could not switch to a new WAL segment: {}", skipped.error().text);
    if (skipped && !*skipped) passed = limit;
  }
}

}  // namespace pgdba::agent
