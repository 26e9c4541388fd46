#include "pool/servers/read_router.h"

#include <algorithm>
#include <utility>

#include "base/text.h"
#include "base/units.h"
#include "pool/pools/routed_reads.h"
#include "wire/pg_parse.h"

namespace pgdba::pool {

namespace {

constexpr Micros kAvoidFailedPool = 5s, kWaitForSample = 100ms;

// The statements of one Query, or of the messages up to a Sync.
class BatchReader {
 public:
  explicit BatchReader(const ClientNames& names) : names_(names) {}

  // The statement that this message refers to; empty if there is none.
  std::expected<std::string_view, NotRouted> statement_of(const wire::Message& message) {
    const size_t name_end = std::min(message.body.find('\0'), message.body.size());
    switch (message.type) {
      case wire::frontend::query: executes_ = true; return message.body.substr(0, name_end);
      case wire::frontend::parse:
        if (name_end == message.body.size()) break;
        parsed_.push_back(message.body.substr(0, name_end));
        return message.body.substr(name_end + 1);
      case wire::frontend::bind:
        if (const auto bind = wire::parse_bind(message.body)) return prepared(bind->statement);
        break;
      case wire::frontend::describe:
        if (message.body.starts_with('S') && message.body.size() >= 2)
          return prepared(message.body.substr(1, message.body.size() - 2));
        return {};
      case wire::frontend::execute: executes_ = true; return {};
      case wire::frontend::close:
      case wire::frontend::flush:
      case wire::frontend::sync: return {};
      default: break;
    }
    return std::unexpected(NotRouted::not_a_query);
  }
  [[nodiscard]] bool executes() const { return executes_; }

 private:
  [[nodiscard]] std::expected<std::string_view, NotRouted> prepared(std::string_view name) const {
    if (std::ranges::contains(parsed_, name)) return {};
    const StatementRef* statement = name.empty() ? &names_.unnamed() : names_.find(name);
    if (statement == nullptr || !*statement || !(*statement)->complete) return std::unexpected(NotRouted::unknown_code);
    const auto& parser = (*statement)->parser;
    if (parser && parser->quoting != sql::Quoting::standard) return std::unexpected(NotRouted::session_settings);
    return (*statement)->body();
  }

  const ClientNames& names_;
  std::vector<std::string_view> parsed_;
  bool executes_ = false;
};

}  // namespace

// An asynchronous commit may not be flushed yet, and a replica rejects serializable transactions.
std::expected<void, NotRouted> ReadRouter::check_session(const Client& client) const {
  if (!client.rewrite || client.session_mode || client.tracking == Tracking::off || client.greeting.unchecked ||
      client.greeting.unproved || client.session.may_be_signaled())
    return std::unexpected(NotRouted::session_state);
  const std::string_view commit = read_setting(client, "synchronous_commit", &ReadDefaults::synchronous_commit);
  const std::string_view isolation = read_setting(client, "default_transaction_isolation", &ReadDefaults::isolation);
  if (client.pool->reads.outdated || parse_bool(commit) == false || iequals(isolation, "serializable") ||
      parameters_.parser_settings(*client.parameters)->quoting != sql::Quoting::standard)
    return std::unexpected(NotRouted::session_settings);
  return {};
}

// Returns the size of the first batch of `input`.
std::expected<size_t, NotRouted> ReadRouter::harmless_batch(Client& client, std::string_view input) const {
  Pool& pool = *client.pool;
  Catalog* catalog = pool.catalog.last.get();
  if (catalog == nullptr || !catalog->is_current(now())) return std::unexpected(NotRouted::catalog_not_current);
  const bool utf8 = pool.reads.utf8 && client.parameters->values[0] == "UTF8";
  BatchReader batch(client.statements);
  wire::Message message;
  for (size_t at = 0; wire::read_message(input.substr(at), message) == wire::Scan::complete; at += message.size()) {
    const auto verdict = batch.statement_of(message).and_then([&](std::string_view statement) {
      return statement.empty() ? HarmlessReads::Verdict() : pool.reads.statements.examine(statement, utf8, *catalog);
    });
    if (!verdict) return std::unexpected(verdict.error());
    if (!ends_batch(message.type)) continue;
    if (!batch.executes()) return std::unexpected(NotRouted::not_a_query);
    return at + message.size();
  }
  return std::unexpected(NotRouted::incomplete);
}

Pool& ReadRouter::pool_of(Pool& home, const std::string& member) {
  Pool*& pool = home.readers.pools[member];
  if (pool == nullptr)
    pool = &use<Registry>().pool_for(directory_.member_database(*home.database, member), home.user, home.user_settings);
  return *pool;
}

bool ReadRouter::is_usable(Pool& home, const std::string& member) {
  if (use<ReadPositions>().is_behind(member, home)) return false;
  Pool& pool = pool_of(home, member);
  if (pool.failure && over(pool.failure->at, now(), kAvoidFailedPool)) pool.failure.reset();
  return may_assign(pool) && (!pool.failure || pool.servers > pool.connecting);
}

// Returns a slot. The primary has slot 0, and wins a tie.
std::expected<size_t, NotRouted> ReadRouter::least_loaded(Pool& home, Among among, const Client& client) {
  const std::vector<std::string>& replicas = use<ReplicaReads>().members(home).preferred;
  const auto load = [&](size_t slot) {
    return ledger_.member_loads[slot].transactions.load(std::memory_order_relaxed);
  };
  std::optional<size_t> best;
  for (size_t slot = 1; slot <= std::min(replicas.size(), kMostRoutedMembers - 1); ++slot) {
    const std::string& member = replicas[slot - 1];
    if (!is_usable(home, member) || (best && load(*best) <= load(slot))) continue;
    if (among != Among::current_replicas || use<ReadPositions>().has_position(member, client)) best = slot;
  }
  if (!best) return std::unexpected(replicas.empty() ? NotRouted::no_replica : NotRouted::replica_behind);
  return among == Among::members && load(0) <= load(*best) ? 0 : *best;
}

bool ReadRouter::route(Client& client, std::string_view input) {
  Pool& pool = *client.pool;
  ClientRead& read = client.read;
  read.load.reset();
  read.bounded = read.routed = false;
  const bool failed = std::exchange(read.avoids_replicas, false);
  const bool wanted =
      !client.own && parse_bool(read_setting(client, "pgdba.route_reads", &ReadDefaults::route_reads)) == true;
  size_t size = 0;
  std::expected<size_t, NotRouted> slot = 0;
  if (wanted && !client.recovery && !failed && !client.recovery.repeats() && may_assign(pool)) {
    counts_load_ = true;
    slot = check_session(client).and_then([&] { return harmless_batch(client, input); }).and_then([&](size_t batch) {
      size = batch;
      return least_loaded(pool, Among::members, client);
    });
    if (slot == 0) count_read(pool, Environment::route(Route::primary).leader);
    if (!slot) ++pool.reads.counters.not_routed[std::to_underlying(slot.error())];
  }
  if (slot.value_or(0) == 0) {
    if (counts_load_) read.load = ledger_.member_loads[0].take();
    return false;
  }
  // The wait for the sample is no work of a replica, so one is chosen afterwards.
  use<ReadPositions>().begin(client, {});
  read.routed = true;
  read.uncovered = input.size() - size;
  client.request_at = now();
  use<ReadPositions>().wait(client);
  return true;
}

void ReadRouter::use_primary(Client& client, NotRouted reason) {
  ClientRead& read = client.read;
  ++client.pool->reads.counters.not_routed[std::to_underlying(reason)];
  read.bounded = read.routed = false;
  read.load = ledger_.member_loads[0].take();
  use<Assignment>().end_wait(client);
}

// False: there is no such replica, and the client uses the primary.
bool ReadRouter::choose_replica(Client& client, Among among) {
  const auto slot = least_loaded(*client.pool, among, client);
  if (!slot) {
    use_primary(client, slot.error());
    return false;
  }
  ClientRead& read = client.read;
  read.slot = *slot;
  read.candidate = client.pool->readers.members.preferred[*slot - 1];
  read.load = ledger_.member_loads[*slot].take();
  return true;
}

bool ReadRouter::advance(Client& client) {
  ReadPositions& positions = use<ReadPositions>();
  ClientRead& read = client.read;
  return_home(client);
  Pool& home = *client.pool;
  if (!may_assign(home) || !positions.resolve(client)) {
    if (may_assign(home) && !positions.sampling_fails() && !over(read.since, now(), kWaitForSample)) return false;
    use_primary(client, NotRouted::replica_behind);
    return true;
  }
  if (!read.load && !choose_replica(client, Among::replicas)) return true;
  if (!is_usable(home, read.candidate) || !positions.has_position(read.candidate, client)) {
    if (read.behind_since == 0) read.behind_since = now();
    if (is_usable(home, read.candidate)) {
      if (!over(read.behind_since, now(), kWaitForReplica)) return false;
      positions.mark_behind(read.candidate);
    }
    if (!choose_replica(client, Among::current_replicas)) return true;
  }
  visit(client, pool_of(home, read.candidate));
  use<Assignment>().end_wait(client);
  return true;
}

}  // namespace pgdba::pool
