#include "pool/servers/replica_reads.h"

#include <algorithm>
#include <utility>

#include "base/text.h"

namespace pgdba::pool {

namespace {

constexpr Micros kAvoidFailedMember = 1s, kNextMove = 1s, kWaitForReplay = 100ms, kKeepLeaderServers = 3s;

// Both positions are in bytes. The primary has none before its promotion is complete.
constexpr std::string_view kPrimaryPosition =
    "SELECT CASE WHEN NOT pg_catalog.pg_is_in_recovery() THEN "
    "pg_catalog.pg_wal_lsn_diff(pg_catalog.pg_current_wal_insert_lsn(),'0/0') END";
constexpr std::string_view kReplicaPosition =
    "SELECT pg_catalog.pg_wal_lsn_diff(pg_catalog.pg_last_wal_replay_lsn(),'0/0')";

}  // namespace

bool ReplicaReads::is_usable(const Pool& pool, const std::string& member) const {
  const auto failed = pool.readers.failed_at.find(member);
  return failed == pool.readers.failed_at.end() || over(failed->second, now(), kAvoidFailedMember);
}

const ReadMembers& ReplicaReads::members(Pool& pool) {
  if (!std::exchange(pool.readers.known, true)) pool.readers.members = directory_.read_members(pool);
  return pool.readers.members;
}

bool ReplicaReads::qualifies(Pool& pool, const std::string& member) {
  return std::ranges::contains(members(pool).tolerated, member) && is_usable(pool, member);
}

bool ReplicaReads::exports_snapshot(const Pool& pool, const std::string& member) const {
  return std::ranges::any_of(
      exports_, [&](const Export& each) { return each.database == pool.database->name && each.member == member; });
}

// Empty: none of the preferred members accepts connections.
std::string ReplicaReads::next_member(Pool& pool, bool even_behind) {
  const std::vector<std::string>& preferred = members(pool).preferred;
  for (size_t attempt = 0; attempt < preferred.size(); ++attempt) {
    const std::string& member = preferred[pool.readers.next++ % preferred.size()];
    if (is_usable(pool, member) && (even_behind || !use<ReadPositions>().is_behind(member, pool))) return member;
  }
  return {};
}

std::string ReplicaReads::first_member(Pool& pool) {
  const auto exported = std::ranges::find(exports_, pool.database->name, &Export::database);
  if (exported != exports_.end() && is_usable(pool, exported->member)) return exported->member;
  const std::string member = next_member(pool, false);
  return member.empty() ? next_member(pool, true) : member;
}

bool ReplicaReads::choose_replica(Client& client) {
  if (!client.reader) client.reader = std::make_unique<Reader>();
  Reader& reader = *client.reader;
  reader.chosen = reader.member.empty() ? first_member(*client.pool) : reader.member;
  return qualifies(*client.pool, reader.chosen);
}

void ReplicaReads::move_to_leader(Client& client) {
  client.reader->chosen = members(*client.pool).leader;
  client.reader->next_move = now() + kNextMove.count();
}

std::string_view ReplicaReads::fallback(Pool& pool) {
  const std::string& leader = members(pool).leader;
  return is_usable(pool, leader) ? leader : std::string_view();
}

bool ReplicaReads::is_stranded(Pool& pool, const std::string& member) {
  return !member.empty() && fallback(pool).empty() && !qualifies(pool, member);
}

// In the pool's queue, a stranded client would hold up those behind it.
bool ReplicaReads::route(Client& client) {
  Pool& pool = *client.pool;
  choose_wanted(client);
  const Reader* reader = client.reader.get();
  const bool stranded = reader != nullptr && reader->wanted == reader->member && is_stranded(pool, reader->member);
  if (!stranded || !pool.database->max_staleness || !may_assign(pool)) return true;
  client.read.bounded = true;
  client.read.candidate.clear();
  use<ReadPositions>().wait(client);
  publish(pool);
  context_.wake_by(now());
  return false;
}

void ReplicaReads::choose_wanted(Client& client) {
  Pool& pool = *client.pool;
  const std::string_view leader = fallback(pool);
  if (client.own || (!client.reader && members(pool).preferred.empty())) return;
  if (!client.reader) client.reader = std::make_unique<Reader>();
  Reader& reader = *client.reader;
  reader.step = Reader::Step::none;
  if (!reader.chosen.empty() && (reader.chosen == leader || qualifies(pool, reader.chosen))) {
    reader.wanted = reader.chosen;
    return;
  }
  if (reader.member.empty()) {
    reader.wanted = first_member(pool);
    if (reader.wanted.empty()) reader.wanted = leader;
    return;
  }
  const bool stays = leader.empty() || qualifies(pool, reader.member);
  reader.wanted = stays ? std::string_view(reader.member) : leader;
  if (!stays && (reader.member != leader || now() >= reader.next_move)) reader.step = Reader::Step::measure;
}

void ReplicaReads::reroute(Pool& pool) {
  for (auto next = pool.waiting.begin(); next != pool.waiting.end();) route(*next++);
}

void ReplicaReads::connect_failed(Pool& pool, const std::string& member) {
  pool.readers.failed_at[member] = now();
  reroute(pool);
}

std::string ReplicaReads::member_for_new_server(const Pool& pool) {
  std::string first = pool.database->member;
  for (const Client& client : pool.waiting) {
    if (!client.reader) continue;
    if (std::ranges::count(pool.arriving, client.reader->wanted, &Server::member) == 0) return client.reader->wanted;
    if (first.empty()) first = client.reader->wanted;
  }
  return first;
}

void ReplicaReads::ask(Server& server, bool after_pause) {
  const bool measures = server.client->reader->step == Reader::Step::measure;
  server.arrival.row.clear();
  server.client->want_input(false);
  const bool on_primary = measures && !Environment::route(Route::primary).standby;
  server.start_query(InternalQuery::position,
                     std::string(kReadCommitted).append(on_primary ? kPrimaryPosition : kReplicaPosition) +
                         (after_pause ? " FROM pg_catalog.pg_sleep(0.01)" : ""));
}

bool ReplicaReads::checks_position(Server& server) {
  Reader& reader = *server.client->reader;
  if (reader.step != Reader::Step::none) {
    reader.asked_at = now();
    ask(server, false);
    return true;
  }
  if (reader.member != server.member) reader.member = server.member;
  reader.chosen.clear();
  if (server.member == Environment::route(Route::primary).leader)
    server.pool->readers.uses_leader_until = now() + kKeepLeaderServers.count();
  return false;
}

bool ReplicaReads::position_answered(Server& server) {
  Client& client = *server.client;
  Reader& reader = *client.reader;
  Pool& pool = *server.pool;
  const auto& row = server.arrival.row;
  const bool denied = row.empty();
  const std::optional<int64_t> position = !denied && row[0] ? parse_int(*row[0]) : std::nullopt;
  if (reader.step == Reader::Step::measure) {
    if (!position && !denied) {
      if (!over(reader.asked_at, now(), settings_.failover_hold_timeout)) {
        ask(server, true);
        return false;
      }
      client.close({.sqlstate = "08006", .text = "no member is known to have what this session has read"});
      return false;
    }
    reader.member = server.member;
    reader.next_move = now() + kNextMove.count();
    const std::string candidate = position ? next_member(pool, false) : std::string();
    const bool moves = !candidate.empty() && candidate != server.member;
    reader.position = without_page_header({static_cast<uint64_t>(position.value_or(0))});
    reader.wanted = moves ? candidate : server.member;
    reader.step = moves ? Reader::Step::compare : Reader::Step::none;
    return true;
  }
  const bool caught_up = position && static_cast<uint64_t>(*position) >= reader.position.bytes;
  if (!caught_up && position && !over(reader.asked_at, now(), kWaitForReplay)) {
    ask(server, true);
    return false;
  }
  if (caught_up) reader.member = server.member;
  if (!caught_up && client.read.bounded) use<ReadPositions>().mark_behind(server.member);
  reader.wanted = reader.member;
  reader.step = Reader::Step::none;
  return true;
}

void ReplicaReads::snapshot_exported(Server& server) {
  if (std::exchange(server.exports_snapshot, true)) return;
  const Export exported{server.id, server.pool->database->name, server.member};
  const size_t workers = server.pool->share != nullptr ? server.pool->share->workers : 1;
  for (size_t worker = 0; worker < workers; ++worker)
    host_.post_to_worker(worker, [exported](WorkerTargets there) { there.replica_reads.exports_.push_back(exported); });
}

void ReplicaReads::snapshot_ended(Server& server) {
  server.exports_snapshot = false;
  const size_t workers = server.pool->share != nullptr ? server.pool->share->workers : 1;
  for (size_t worker = 0; worker < workers; ++worker) {
    host_.post_to_worker(worker, [id = server.id](WorkerTargets there) {
      std::erase_if(there.replica_reads.exports_, [id](const Export& each) { return each.server == id; });
    });
  }
}

}  // namespace pgdba::pool
