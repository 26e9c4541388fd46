#include "pool/servers/read_gate.h"

#include <algorithm>
#include <utility>

#include "base/units.h"
#include "pool/pools/routed_reads.h"
#include "wire/pg_build.h"

namespace pgdba::pool {

namespace {

constexpr Micros kMemberIsSilent = 1s;
// The second one applies while clients may import a snapshot from that member.
constexpr Micros kWaitForOwnReplica = 100ms, kWaitForExporter = 5s;
constexpr Micros kCheckReplicaWaits = 1ms, kCheckSampleWaits = 10ms;

std::string_view staleness_setting(const Client& client) {
  return read_setting(client, "pgdba.max_staleness", &ReadDefaults::max_staleness);
}

// A value that cannot be read is the strictest one.
Micros staleness_of(const Client& client) {
  if (client.pool->reads.outdated) return {};
  const std::string_view setting = staleness_setting(client);
  if (setting.empty()) return *client.pool->database->max_staleness;
  return std::max(std::chrono::duration_cast<Micros>(parse_duration(setting).value_or(Duration{})), Micros{});
}

void warn_of_stale_reads(Client& client) {
  std::string warning;
  wire::append_notice(warning, {.severity = "WARNING",
                                .sqlstate = "01000",
                                .message = "no primary is available, so this replica may lack recent commits",
                                .hint = "Set pgdba.max_staleness to 0 to receive an error instead."});
  client.send(warning);
}

}  // namespace

bool ReadGate::waits(Client& client) {
  use<ReadPositions>().begin(client, staleness_of(client));
  client.read.uncovered = 0;
  client.read.candidate.clear();
  if (may_continue(client)) return false;
  client.request_at = now();
  use<ReadPositions>().wait(client);
  return true;
}

bool ReadGate::may_continue(Client& client) {
  if (client.server == nullptr && !may_assign(*client.pool)) return true;  // it waits in the pool, and returns
  if (!use<ReadPositions>().resolve(client)) return continues_without_primary(client);
  client.read.warned = false;
  if (client.server == nullptr) return choose_member(client);
  if (client.read.behind_since == 0) client.read.behind_since = now();
  return use<ReadPositions>().admits(*client.server, client);
}

bool ReadGate::continues_without_primary(Client& client) {
  const ReadPositions& positions = use<ReadPositions>();
  const Database& database = *client.pool->database;
  const RouteState& primary = route(Route::primary);
  const TimePoint since = positions.without_sample_since();
  if (since == 0 || now() < primary.upgrade_until) return false;
  const bool tolerant = staleness_of(client).count() > 0;
  const bool stranded =
      client.server == nullptr && client.reader && use<ReplicaReads>().is_stranded(*client.pool, client.reader->member);
  if (tolerant) {
    if (stranded) return false;
    const bool absent = is_held(primary, context_) || positions.sampling_fails() || over(since, now(), kMemberIsSilent);
    if (!absent || (primary.why == kSwitchover && !over(since, now(), kMemberIsSilent))) return false;
  } else if (!database.reads_without_primary || !staleness_setting(client).empty() ||
             !over(since, now(), settings_.failover_hold_timeout)) {
    return false;
  }
  if (stranded) client.reader->member.clear();  // it receives the warning
  if (client.server == nullptr && !database.primary_fallback && !use<ReplicaReads>().choose_replica(client))
    return false;
  if (!tolerant && !std::exchange(client.read.warned, true)) warn_of_stale_reads(client);
  client.read.bounded = false;
  return true;
}

bool ReadGate::waits_for_candidate(Client& client) {
  ClientRead& read = client.read;
  Pool& pool = *client.pool;
  const bool exports = use<ReplicaReads>().exports_snapshot(pool, read.candidate);
  if (!exports && use<ReadPositions>().is_behind(read.candidate, pool)) return false;
  const bool connects = use<ReadPositions>().is_connecting(read.candidate) && !over(read.since, now(), kMemberIsSilent);
  if (read.behind_since == 0 || connects) read.behind_since = now();
  if (!over(read.behind_since, now(), exports ? kWaitForExporter : kWaitForOwnReplica)) return true;
  use<ReadPositions>().mark_behind(read.candidate);
  return false;
}

// For a client whose position is known.
bool ReadGate::choose_member(Client& client) {
  ReadPositions& positions = use<ReadPositions>();
  ReplicaReads& replicas = use<ReplicaReads>();
  ClientRead& read = client.read;
  Pool& pool = *client.pool;
  const std::string_view leader = replicas.fallback(pool);
  if (!client.reader) client.reader = std::make_unique<Reader>();
  Reader& reader = *client.reader;
  reader.chosen.clear();
  if (!reader.member.empty() && reader.member == leader) return true;  // ReplicaReads moves it from there
  if (read.candidate.empty()) read.candidate = reader.member.empty() ? replicas.first_member(pool) : reader.member;
  if (replicas.qualifies(pool, read.candidate)) {
    if (positions.has_position(read.candidate, client)) {
      reader.chosen = read.candidate;
      return true;
    }
    if (waits_for_candidate(client)) return false;
  }
  const bool may_move = reader.member.empty() || read.sample >= read.next_sample;
  for (const std::string& member : replicas.members(pool).preferred) {
    if (!may_move || !replicas.qualifies(pool, member) || !positions.has_position(member, client)) continue;
    reader.chosen = member;
    return true;
  }
  if (!leader.empty()) {
    replicas.move_to_leader(client);
    return true;
  }
  if (!may_move) {
    read.staleness = {};
    read.sample = 0;
  }
  return false;
}

void ReadGate::check_timeouts(Client& client) {
  ClientRead& read = client.read;
  const RouteState& primary = route(Route::primary);
  if (now() < primary.upgrade_until) client.request_at = now();
  const bool has_sample = read.sample != 0;
  const TimePoint held_since = has_sample ? read.behind_since : use<ReadPositions>().without_sample_since();
  const bool limited = held_since != 0 && (!has_sample || client.server != nullptr);
  if (primary.rejects) {
    client.close({.sqlstate = "08006", .text = primary.why});
  } else if (limited && over(std::max(client.request_at, held_since), now(), settings_.failover_hold_timeout)) {
    const std::string why = primary.why.empty() ? "its WAL position could not be read" : primary.why;
    client.close({.sqlstate = "08006",
                  .text = has_sample ? "the server of this session is behind by more than max_staleness: connect again"
                                     : "no primary is available: " + why + " (failover_hold_timeout)"});
  } else if (over(client.request_at, now(), wait_timeout_of(*client.pool))) {
    client.close({.text = "query_wait_timeout"});
  }
}

// Each client is examined once, even if Assignment returns it.
void ReadGate::progress() {
  ClientQueue& waiting = use<ReadPositions>().waiting();
  ClientQueue due;
  due.splice(due.end(), waiting);
  while (!due.empty()) {
    Client& client = due.front();
    use<ReadPositions>().wait(client);
    if (client.read.routed) {
      if (use<ReadRouter>().advance(client)) continue;
    } else if (may_continue(client)) {
      use<Assignment>().end_wait(client);
      continue;
    } else {
      check_timeouts(client);
    }
    context_.wake_by(now() + (client.read.sample != 0 ? kCheckReplicaWaits : kCheckSampleWaits).count());
  }
}

}  // namespace pgdba::pool
