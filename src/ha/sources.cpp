// Where a standby gets its WAL and its base backup: the tags replicatefrom, nostream and clonefrom.
//
// Invariant (R5): a member depends on its relay only while that relay is on the leader's timeline and delivers WAL.
// Otherwise, and while it is in the sync set, it streams from the leader. Divergence is always judged by the leader.
// Invariant (G9): a member that does not stream unblocks clients only if the leader's history contains its WAL and the
// leader accepts clients.
#include <fmt/format.h>

#include "ha/impl.h"
#include "ha/topology.h"
#include "model/tags.h"

namespace pgdba::ha {

bool Core::Impl::in_sync_set() const {
  return sync_active() && c().sync->value.standbys.contains(self.name);
}

// How long local WAL has not advanced although the source has more than `tolerated` bytes to deliver.
Duration Core::Impl::stalled_for(const std::string& source, uint64_t tolerated) {
  const Lsn end = running() && pg().answers->wal_exhausted ? pg().answers->flush_lsn : Lsn{};
  const Lsn available = c().members.at(source).value.xlog_location.value_or(Lsn{});
  if (end == Lsn{} || end != sources.progress.first || lag_bytes(available, end) <= tolerated) {
    sources.progress = {end, now};
  }
  return now - sources.progress.second;
}

// Detects what the relay's member key does not show: a lost host, a broken link, or WAL that the relay lacks.
bool Core::Impl::relay_has_failed(bool from_archive) {
  if (stalled_for(from_archive ? sources.relay : leader_name(), 0) >= waits::kRelayDelivers) return true;
  // A member that is ahead of the archive cannot connect until the next segment has been restored.
  if (from_archive || !running() || !pg().answers->wal_exhausted) {
    sources.connect_by = now + waits::kRelayDelivers;
  } else if (!pg().answers->streaming_from.empty()) {
    const bool connected = pg().answers->streaming_from == sources.relay;
    sources.connect_by = now + (connected ? waits::kRelayReconnects : waits::kRelayDelivers);
  }
  return now >= sources.connect_by;
}

void Core::Impl::select_relay() {
  const std::string requested = model::replicates_from(self.tags);
  if (!rules.r5_relay_must_deliver) {
    sources.relay = c().members.contains(requested) && requested != self.name ? requested : "";
    return;
  }
  const RelayChain chain = relay_chain(c(), self.name, self.tags);
  std::string relay = usable_relay(c(), config(), self.name, self.tags);
  if (relay != sources.failed.first) sources.failed = {};
  const bool needed =
      in_sync_set() || (!chain.relays.empty() && needs_direct_stream(c(), config(), self.name, self.tags));
  if (!relay.empty()) sources.usable_at = now;
  // A member key can lack its replication state after a single slow query.
  const bool connected = running() && !chain.relays.empty() && pg().answers->streaming_from == requested;
  if (connected && sources.usable_at > leader_seen_first(current_term()) &&
      now < sources.usable_at + waits::kRelayReconnects) {
    relay = requested;
  }
  if (needed || now < sources.failed.second) relay.clear();
  if (relay != sources.relay) {
    sources.relay = relay;
    sources.progress = {};
    sources.connect_by = now + waits::kRelayDelivers;
  }
  if (!relay.empty() && relay_has_failed(chain.from_archive)) {
    sources.failed = {relay, now + waits::kRelayRetry};
    sources.relay.clear();
  }
  const bool applies = !requested.empty() && requested != self.name && requested != leader_name();
  if (!applies || !sources.relay.empty() || model::is_nostream(self.tags)) return;
  d.warnings.push_back(fmt::format("following the leader instead of {} (replicatefrom): {}", requested,
                                   chain.cyclic                  ? "the tags form a cycle"
                                   : chain.relays.empty()        ? "that member is absent"
                                   : now < sources.failed.second ? "no WAL arrived from that member"
                                   : needed ? "this member is needed as a synchronous standby or for a switchover"
                                            : "that member is not replicating on the leader's timeline"));
}

// A synchronous standby keeps streaming until commits no longer wait for it.
bool Core::Impl::follows_archive() const {
  return model::is_nostream(self.tags) && !in_sync_set();
}

void Core::Impl::warn_of_archive() {
  constexpr uint64_t kUnarchived = 64ULL << 20;
  if (!running() || !pg().loaded || pg().loaded->upstream != model::PgConfig::Upstream::archive) return;
  if (!pg().answers->has_archive) {
    d.warnings.emplace_back(
        "nostream is set without a restore_command, so this member receives no WAL: set one, or run: pgdba backup "
        "enable");
  } else if (stalled_for(leader_name(), kUnarchived) >= waits::kNextWalFromArchive && pg().answers->starved) {
    d.warnings.push_back(
        config().site.linked && of_remote_primary()
            ? "a standby site archives no WAL: remove the nostream tag, then run: pgdba cluster reload"
            : fmt::format("the archive does not deliver the WAL at {}: check archive_command and restore_command, "
                          "or run: pgdba cluster reinit {}",
                          format_lsn(pg().answers->flush_lsn), self.name));
  }
}

// The caller has just found local WAL in the leader's history. The archive can deliver an abandoned timeline at any
// time.
void Core::Impl::follow_archive() {
  const model::Member& leader = c().members.at(leader_name()).value;
  model::PgConfig want = standby_config(model::PgConfig::Upstream::archive);
  const bool leader_ready = leader.ready_term >= current_term() || !leader.runs_pgdba();
  // A member can be ahead of a standby leader without having diverged.
  const bool contained = running() && pg().answers->wal_exhausted &&
                         (!led_by_standby() || pg().answers->flush_lsn <= leader.xlog_location.value_or(Lsn{}));
  if (leader_ready && contained) admit_clients(want);
  if (!run_standby(want, "replaying WAL from the archive (nostream)")) return;
  rejoining.missing_wal = {};
  sources.cloned_replica.clear();
  if (!switchover_open()) keep_slots(false);
  if (pg().novote && (!sync_wanted() || caught_up())) emit(ClearNovote{}, "this member is not a voter");
}

// If a copy from a replica fails or never streams, the next one is taken from the leader.
void Core::Impl::clone_member(const std::string& why) {
  const bool from_leader = orders.reinitialize && orders.from_leader;
  std::vector<std::string> preferred;
  for (const auto& [name, member] : c().members) {
    if (name != self.name && member.value.tags.clonefrom && is_current_standby(c(), member.value))
      preferred.push_back(name);
  }
  const bool from_replica = !from_leader && !preferred.empty() && sources.cloned_replica.empty();
  sources.cloned_replica =
      from_replica ? preferred[(std::hash<std::string>{}(self.run_id) + given.next_id) % preferred.size()] : "";
  const std::string source = copy_source();
  d.state = "cloning from " + source;
  Clone job{source, c().members.at(source).value.conn_url};
  job.basebackup_only = from_leader;
  emit(std::move(job), from_replica ? fmt::format("{}; bootstrap from replica '{}'", why, source) : why);
}

std::string Core::Impl::copy_source() const {
  if (under_way<Rewind>() && led_by_standby()) return model::kRemotePrimary;
  return sources.cloned_replica.empty() || under_way<Rewind>() ? leader_name() : sources.cloned_replica;
}

}  // namespace pgdba::ha
