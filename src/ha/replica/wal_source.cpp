#include "ha/replica/wal_source.h"

#include <fmt/format.h>

#include <utility>

#include "ha/etcd/etcd_tracker.h"
#include "ha/replica/topology.h"
#include "ha/waits.h"
#include "model/tags.h"

namespace pgdba::ha {

using model::PgConfig;

bool follows_archive(const Step& step) {
  return model::is_nostream(step.self.tags) && !step.in_sync_set(step.self.name);
}

// How long local WAL has not advanced although the source has more than `tolerated` bytes to deliver.
Duration WalSource::stalled_for(const Step& step, const std::string& source, uint64_t tolerated) {
  const Lsn end = step.running() && step.answers().wal_exhausted ? step.answers().flush_lsn : Lsn{};
  const Lsn available = step.keys().members.at(source).value.xlog_location.value_or(Lsn{});
  if (end == Lsn{} || end != end_of_wal_ || lag_bytes(available, end) <= tolerated) {
    end_of_wal_ = end;
    behind_since_ = step.now;
  }
  return step.now - behind_since_;
}

// Detects what the relay's member key does not show: a lost host, a broken link, or WAL that the relay lacks.
bool WalSource::relay_has_failed(const Step& step, bool from_archive) {
  if (stalled_for(step, from_archive ? relay_ : step.leader_name(), 0) >= waits::kRelayDelivers) return true;
  // A member that is ahead of the archive cannot connect until the next segment has been restored.
  if (from_archive || !step.running() || !step.answers().wal_exhausted) {
    connect_by_ = step.now + waits::kRelayDelivers;
  } else if (!step.answers().streaming_from.empty()) {
    connect_by_ = step.now + (step.streams_from(relay_) ? waits::kRelayReconnects : waits::kRelayDelivers);
  }
  return step.now >= connect_by_;
}

void WalSource::avoid_relay(const Step& step) {
  if (relay_.empty()) return;
  avoided_ = std::exchange(relay_, {});
  avoided_until_ = step.now + waits::kRelayRetry;
}

void WalSource::choose(Step& step) {
  select_relay(step);
  warn_of_archive(step);
}

void WalSource::select_relay(Step& step) {
  const std::string requested = model::replicates_from(step.self.tags);
  if (!step.rules.r5_relay_must_deliver) {
    relay_ = step.keys().members.contains(requested) && requested != step.self.name ? requested : "";
    return;
  }
  const RelayChain chain = relay_chain(step.keys(), step.self.name, step.self.tags);
  std::string next = usable_relay(step.keys(), step.config(), step.self.name, step.self.tags);
  if (next != avoided_) avoided_ = {}, avoided_until_ = {};
  const bool needed =
      step.in_sync_set(step.self.name) ||
      (!chain.relays.empty() && needs_direct_stream(step.keys(), step.config(), step.self.name, step.self.tags));
  if (!next.empty()) usable_at_ = step.now;
  // A member key can lack its replication state after a single slow query.
  const bool connected = !chain.relays.empty() && step.streams_from(requested);
  if (connected && usable_at_ > etcd_.term_seen_at(step) && step.now < usable_at_ + waits::kRelayReconnects)
    next = requested;
  if (needed || step.now < avoided_until_) next.clear();
  if (next != relay_) {
    relay_ = next;
    end_of_wal_ = {};
    connect_by_ = step.now + waits::kRelayDelivers;
  }
  if (!relay_.empty() && relay_has_failed(step, chain.from_archive)) avoid_relay(step);
  const bool applies = !requested.empty() && requested != step.self.name && requested != step.leader_name();
  if (!applies || !relay_.empty() || model::is_nostream(step.self.tags)) return;
  step.report("relay_not_followed", requested,
              chain.cyclic                ? "the tags form a cycle"
              : chain.relays.empty()      ? "that member is absent"
              : step.now < avoided_until_ ? "no WAL arrived from that member"
              : needed                    ? "this member is needed as a synchronous standby or for a switchover"
                                          : "that member is not replicating on the leader's timeline");
}

void WalSource::warn_of_archive(Step& step) {
  constexpr uint64_t kUnarchived = 64ULL << 20;
  if (!step.running() || !step.pg().loaded || step.pg().loaded->upstream != PgConfig::Upstream::archive) return;
  if (!step.answers().has_archive) {
    step.report(
        "archive_not_restored",
        "nostream is set without a restore_command, so this member receives no WAL: set one, or run: pgdba backup "
        "enable");
  } else if (stalled_for(step, step.leader_name(), kUnarchived) >= waits::kNextWalFromArchive &&
             step.answers().starved) {
    step.report("archive_not_restored",
                step.config().site.linked && step.of_remote_primary()
                    ? "a standby site archives no WAL: remove the nostream tag, then run: pgdba cluster reload"
                    : fmt::format("the archive does not deliver the WAL at {}: check archive_command and "
                                  "restore_command, or run: pgdba cluster reinit {}",
                                  format_lsn(step.answers().flush_lsn), step.self.name));
  }
}

}  // namespace pgdba::ha
