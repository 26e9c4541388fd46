#include "ha/step/recorded_positions.h"

#include <algorithm>

#include "ha/step/timelines.h"

namespace pgdba::ha {

const model::RecordedPositions* recorded_positions(const Step& step) {
  const auto& status = step.keys().status;
  const bool current = status && step.leader_timeline() != 0 && status->value.positions.term == step.current_term();
  return current ? &status->value.positions : nullptr;
}

// A flushed position can be within a record, which a restart discards. Checkpoints and replayed positions cannot.
model::RecordedPositions current_positions(const Step& step) {
  const uint32_t timeline = step.leader_timeline();
  if (!step.term_is_ours() || step.in_standby_term() || !step.present() || !term_of(step, timeline)) return {};
  const model::RecordedPositions* earlier = recorded_positions(step);
  model::RecordedPositions out = earlier != nullptr ? *earlier : model::RecordedPositions{step.current_term(), {}};
  if (step.pg().control->timeline == timeline) out.members[step.self.name] = step.pg().control->checkpoint;
  if (!step.is_primary() || step.answers().timeline != timeline) return out;
  for (const model::ReplicationRow& row : step.answers().replication) {
    if (step.member(row.application_name) != nullptr && row.state == "streaming" &&
        row.replay > local_beginning(step, timeline))
      out.members[row.application_name] = row.replay;
  }
  // A crash of this server may have lost WAL that an asynchronous replica had received.
  for (auto& [name, lsn] : out.members) lsn = lsn > step.answers().flush_lsn ? Lsn{} : lsn;
  return out;
}

bool is_behind_record(const Step& step, const model::Position& position, const std::string& name) {
  const model::RecordedPositions* recorded = recorded_positions(step);
  if (recorded == nullptr || !step.rules.h6_no_older_copy) return false;
  const bool is_leader = step.keys().term->value.leader == name;
  return std::ranges::any_of(recorded->members, [&](const auto& each) {
    return (is_leader || each.first == name) && each.second != Lsn{} &&
           position < position_on(step, step.leader_timeline(), each.second);
  });
}

}  // namespace pgdba::ha
