#include "ha/sync/standby_streams.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <tuple>

#include "base/text.h"
#include "ha/etcd/disk_record.h"
#include "ha/lock/leader_lock.h"
#include "ha/replica/topology.h"
#include "ha/step/timelines.h"
#include "ha/sync/sync.h"
#include "ha/waits.h"
#include "model/tags.h"

namespace pgdba::ha {

using model::SyncNames;

// By standby, the position that a commit waits for.
static std::map<std::string, Lsn> acknowledged_positions(const model::PgAnswers& answers,
                                                         const model::DynamicConfig& config) {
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

void end_duplicate_walsender(Step& step) {
  if (!step.rules.w9_no_clone_of_voter) return;
  std::map<std::string, int> pids;
  for (const model::ReplicationRow& row : step.answers().replication) {
    if (!step.keys().members.contains(row.application_name)) continue;
    const auto [other, is_first] = pids.try_emplace(row.application_name, row.pid);
    if (is_first) continue;
    step.emit(EndWalsender{std::min(other->second, row.pid), row.application_name + " is connected twice"},
              "duplicate replication connection of a member");
    return;
  }
}

static Lsn reached_by_enough(const model::PgAnswers& answers, const SyncNames& names,
                             Lsn model::ReplicationRow::* level) {
  std::map<std::string, Lsn> by_name;
  for (const model::ReplicationRow& row : answers.replication) {
    if (row.state == "streaming" && names.names.contains(row.application_name) && row.replay <= row.flush)
      by_name[row.application_name] = row.*level;
  }
  std::vector<Lsn> positions;
  for (const auto& [name, position] : by_name) positions.push_back(position);
  std::ranges::sort(positions, std::greater());
  const auto needed = static_cast<size_t>(std::max(1, names.count));
  return positions.size() < needed ? Lsn{} : positions[needed - 1];
}

std::optional<Lsn> flushed_by_sync_standbys(const Step& step) {
  if (!step.is_primary() || !step.pg().loaded || step.pg().loaded->sync_names.kind == SyncNames::Kind::none)
    return std::nullopt;
  return reached_by_enough(step.answers(), step.pg().loaded->sync_names, &model::ReplicationRow::flush);
}

std::optional<model::Position> acknowledged_end(const Step& step) {
  if (!step.is_primary() || !step.admits_clients() || !step.sync_wanted() || !step.sync_active() ||
      step.sync().leader != step.self.name)
    return std::nullopt;
  const SyncNames& names = step.pg().loaded->sync_names;
  std::optional<model::Position> end = own_position(step);
  if (!end || !sync_invariant(step.sync(), names)) return std::nullopt;
  // A standby's flushed position can be within a record, which its promotion discards. A replayed position cannot.
  if (names.kind != SyncNames::Kind::none)
    end->lsn = std::min(end->lsn, reached_by_enough(step.answers(), names, &model::ReplicationRow::replay));
  return end->lsn > local_beginning(step, end->timeline) ? end : std::nullopt;
}

std::vector<std::string> StandbyStreams::update(const Step& step) {
  for (const model::ReplicationRow& row : step.answers().replication) {
    if (row.state != "streaming" || !step.keys().members.contains(row.application_name)) continue;
    Stream& stream = current_.streams[row.application_name];
    // The insert position can stay ahead of the flush position until the next write.
    if (step.now > stream.last_streaming + step.budgets.reconnect_grace) stream = {{}, step.answers().flush_lsn, false};
    stream.last_streaming = step.now;
    if (row.flush >= stream.must_reach) stream.caught_up = true;
  }
  std::vector<std::string> qualified, leaving;
  for (const auto& [name, stream] : current_.streams) {
    const model::Member* member = step.member(name);
    if (member == nullptr || name == step.self.name) continue;
    if (member->leaving_sync) {
      leaving.push_back(name);  // its next data must catch up again (W9)
    } else if (model::may_be_synchronous(member->tags) &&
               step.now <= stream.last_streaming + step.budgets.reconnect_grace && stream.caught_up &&
               disk_.names(step, {name})) {
      qualified.push_back(name);
    }
  }
  for (const std::string& name : leaving) forget(name);
  rank(step, qualified);
  if (current_.streamed_at == BootTime{}) current_.streamed_at = step.now;
  for (const std::string& name : qualified)
    current_.streamed_at = std::max(current_.streamed_at, current_.streams.at(name).last_streaming);
  if (qualified.empty() && !current_.none_qualifies) current_.none_since = step.now;
  current_.none_qualifies = qualified.empty();
  return qualified;
}

// The relay's member key outlives its host, so its replication connection is checked too.
bool StandbyStreams::expected_to_cascade(const Step& step, const std::string& name) const {
  const model::Tags& tags = step.keys().members.at(name).value.tags;
  if (usable_relay(step.keys(), step.config(), name, tags).empty()) return false;
  const RelayChain chain = relay_chain(step.keys(), name, tags);
  return chain.from_archive || std::ranges::any_of(chain.relays, [&](const std::string& relay) {
           const auto stream = current_.streams.find(relay);
           return stream != current_.streams.end() && stream->second.caught_up &&
                  stream->second.last_streaming == step.now;
         });
}

void StandbyStreams::rank(const Step& step, std::vector<std::string>& names) const {
  std::erase_if(names, [&](const std::string& name) { return expected_to_cascade(step, name); });
  if (const int64_t limit = step.config().maximum_lag_on_syncnode; limit > 0) {
    std::map<std::string, Lsn> positions = acknowledged_positions(step.answers(), step.config());
    std::erase_if(positions, [&](const auto& entry) { return std::ranges::count(names, entry.first) == 0; });
    Lsn reference = positions.size() > 1 ? Lsn{} : step.answers().flush_lsn;
    for (const auto& [name, position] : positions) reference = std::max(reference, position);
    std::erase_if(names, [&](const std::string& name) {
      const auto found = positions.find(name);
      return found == positions.end() ? !step.in_sync_set(name)
                                      : lag_bytes(reference, found->second) > static_cast<uint64_t>(limit);
    });
  }
  if (step.config().synchronous_mode != model::SyncMode::priority) return;
  std::ranges::stable_sort(names, std::greater(), [&](const std::string& name) {
    const model::Tags& tags = step.keys().members.at(name).value.tags;
    return std::tuple(tags.may_lead(), model::sync_priority(tags), step.in_sync_set(name));
  });
}

// No safety rule depends on this wait: the comparison of `sync` decides between this leader and an election (W6).
BootTime StandbyStreams::commits_alone_from(const Step& step) const {
  return std::max({current_.streamed_at, current_.none_since - step.budgets.reconnect_grace, lock_.held_since()}) +
         step.budgets.ttl;
}

std::string StandbyStreams::last_standby(const Step& step) const {
  BootTime newest = step.now - waits::kStreamedLately;
  for (const auto& [name, stream] : current_.streams) newest = std::max(newest, stream.last_streaming);
  std::string best;
  for (const auto& [name, member] : step.keys().members) {
    const auto stream = current_.streams.find(name);
    if (!step.may_take_over(name, member.value) || stream == current_.streams.end() ||
        stream->second.last_streaming + waits::kStreamedToTheEnd < newest)
      continue;
    if (best.empty() || member.value.tags.failover_priority > step.member(best)->tags.failover_priority) best = name;
  }
  return best;
}

void StandbyStreams::warn(Step& step) const {
  if (!step.sync_wanted()) return;
  if (step.config().synchronous_mode_strict) {
    if (!current_.none_qualifies || !step.pg().loaded || step.pg().loaded->sync_names.kind == SyncNames::Kind::none)
      return;
    if (step.waits_until(std::max(current_.none_since, lock_.held_since()) + waits::kStandbyStreams)) return;
    // Patroni's text, which operators search for.
    return step.report(
        "commits_delayed",
        "No active replication connections from Patroni members and synchronous_mode_strict is requested. Commits will "
        "be delayed.");
  }
  if (!step.has_voters() || !step.answers().replication.empty() || current_.streamed_at == BootTime{} ||
      step.now < current_.streamed_at + waits::kStandbyStreams)
    return;
  step.report(
      "commits_delayed",
      fmt::format("no standby is streaming: commits wait until one reconnects, or until ttl ({} s) after the last one "
                  "disconnected; the leader then commits without a standby",
                  std::chrono::round<std::chrono::seconds>(step.budgets.ttl).count()));
}

}  // namespace pgdba::ha
