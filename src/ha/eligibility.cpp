// Settings and tags that restrict which members become synchronous or compete for the lock, and when.
//
// Invariant: they only narrow or postpone a choice. The sync set still changes in the order that sync.h requires.
#include <fmt/format.h>

#include <algorithm>
#include <tuple>

#include "base/text.h"
#include "ha/impl.h"
#include "ha/topology.h"
#include "model/tags.h"

namespace pgdba::ha {

namespace {

// By standby, the position that a commit waits for.
std::map<std::string, Lsn> acknowledged_positions(const model::PgAnswers& answers, const model::DynamicConfig& config) {
  const auto setting = config.postgresql.parameters.find("synchronous_commit");
  const std::string level = setting == config.postgresql.parameters.end() ? "" : lower(setting->second);
  std::map<std::string, Lsn> positions;
  for (const model::ReplicationRow& row : answers.replication) {
    if (row.state != "streaming") continue;
    positions[row.application_name] = level == "remote_apply"   ? row.replay
                                      : level == "remote_write" ? row.write
                                                                : row.flush;
  }
  return positions;
}

}  // namespace

// The relay's member key outlives its host, so its replication connection is checked too.
bool Core::Impl::expected_to_cascade(const std::string& name) const {
  const model::Tags& tags = c().members.at(name).value.tags;
  if (usable_relay(c(), config(), name, tags).empty()) return false;
  const RelayChain chain = relay_chain(c(), name, tags);
  return chain.from_archive || std::ranges::any_of(chain.relays, [&](const std::string& relay) {
           const auto stream = tenure.streams.find(relay);
           return stream != tenure.streams.end() && stream->second.caught_up && stream->second.last_streaming == now;
         });
}

// Removes cascading and lagging standbys, and sorts the others by preference.
void Core::Impl::rank_sync_candidates(std::vector<std::string>& names) const {
  const auto listed = [&](const std::string& name) { return sync_active() && c().sync->value.standbys.contains(name); };
  std::erase_if(names, [&](const std::string& name) { return expected_to_cascade(name); });
  if (const int64_t limit = config().maximum_lag_on_syncnode; limit > 0) {
    std::map<std::string, Lsn> positions = acknowledged_positions(*pg().answers, config());
    std::erase_if(positions, [&](const auto& entry) { return std::ranges::count(names, entry.first) == 0; });
    Lsn reference = positions.size() > 1 ? Lsn{} : pg().answers->flush_lsn;
    for (const auto& [name, position] : positions) reference = std::max(reference, position);
    std::erase_if(names, [&](const std::string& name) {
      const auto found = positions.find(name);
      return found == positions.end() ? !listed(name)
                                      : lag_bytes(reference, found->second) > static_cast<uint64_t>(limit);
    });
  }
  if (config().synchronous_mode != model::SyncMode::priority) return;
  std::ranges::stable_sort(names, std::greater(), [&](const std::string& name) {
    const model::Tags& tags = c().members.at(name).value.tags;
    return std::tuple(tags.may_lead(), model::sync_priority(tags), listed(name));
  });
}

// check_timeline. `history` is used because a term can name a timeline whose promotion never finished.
bool Core::Impl::on_outdated_timeline() {
  if (!config().check_timeline || !c().history || c().history->value.empty()) return false;
  const uint32_t current = c().history->value.back().timeline + 1;
  if (pg().answers->timeline >= current) return false;
  d.state = fmt::format(
      "no leader: local timeline {} is behind the cluster's timeline {} (check_timeline); start a newer "
      "member, or run: pgdba cluster config set check_timeline=false",
      pg().answers->timeline, current);
  return true;
}

// primary_race_backoff: WAL that still arrives suggests that the primary has only lost its connection to etcd.
bool Core::Impl::postpones_election() {
  const bool requested = c().failover && !c().failover->value.candidate.empty();
  const bool led_last = c().term && c().term->value.leader == self.name;
  if (config().primary_race_backoff == Duration{} || requested || led_last || !running()) return false;
  if (race_backoff.since <= etcd.leader_seen_at) race_backoff = {now, now, pg().answers->flush_lsn};
  if (pg().answers->flush_lsn > race_backoff.position && !pg().answers->streaming_from.empty()) {
    race_backoff = {race_backoff.since, now, pg().answers->flush_lsn};
  }
  const BootTime limit = race_backoff.since + config().primary_race_backoff;
  if (now >= std::min(limit, race_backoff.advanced_at + model::adjust(config().timings, false).loop_wait)) return false;
  d.state = race_backoff.advanced_at == race_backoff.since
                ? "no leader: checking whether WAL still arrives (primary_race_backoff)"
                : fmt::format("My ({}) wal position moved since last heart beat loop, {} seconds until leader race",
                              self.name, std::chrono::ceil<std::chrono::seconds>(limit - now).count());
  return true;
}

// primary_stop_timeout. Without synchronous standbys, an earlier immediate shutdown could lose writes.
Duration Core::Impl::primary_stop_budget(Duration usual) const {
  const Duration limit = config().primary_stop_timeout;
  return sync_wanted() && limit > Duration{} ? std::min(usual, limit) : usual;
}

}  // namespace pgdba::ha
