#include "ha/step/timelines.h"

#include "ha/standby_cluster/remote_wal.h"

namespace pgdba::ha {

std::string local_mark(const Step& step, uint32_t timeline) {
  const auto nonce = step.pg().timeline_nonces.find(timeline);
  return nonce != step.pg().timeline_nonces.end() ? nonce->second : derived_mark(local_beginning(step, timeline));
}

Lsn local_beginning(const Step& step, uint32_t timeline) {
  const auto begin = step.pg().timeline_starts.find(timeline);
  return begin == step.pg().timeline_starts.end() ? Lsn{} : begin->second;
}

const model::TimelineRecord* timeline_record(const Step& step, uint32_t timeline) {
  const auto record = step.keys().timelines.find(timeline);
  return record == step.keys().timelines.end() ? nullptr : &record->second.value;
}

bool has_nonce(const Step& step, uint32_t timeline, const std::string& nonce) {
  const auto local = step.pg().timeline_nonces.find(timeline);
  return local != step.pg().timeline_nonces.end() && local->second == nonce;
}

std::optional<model::Term> term_of(const Step& step, uint32_t timeline) {
  if (!step.rules.r1_unique_timelines) return static_cast<model::Term>(timeline);
  const model::TimelineRecord* record = timeline_record(step, timeline);
  if (record == nullptr) return std::nullopt;
  // Patroni stores no nonce with the data. Its timelines are identified by where they begin.
  if (!step.pg().timeline_nonces.contains(timeline) && (!record->node.empty() || step.in_standby_term()))
    return std::nullopt;
  if (record->nonce != local_mark(step, timeline)) return std::nullopt;
  return record->term;
}

model::Position position_on(const Step& step, uint32_t timeline, Lsn lsn) {
  const model::TimelineRecord* record = timeline_record(step, timeline);
  return {record == nullptr ? step.newest_term() : record->term, timeline, lsn};
}

std::optional<model::Position> own_position(const Step& step) {
  std::optional<model::Position> end;
  if (step.stopped()) {
    end = step.pg().wal_end;
  } else if (step.running() &&
             (!step.rules.w4_position_after_freeze || step.is_primary() || step.answers().wal_exhausted)) {
    end = model::Position{0, step.answers().timeline, step.answers().flush_lsn};
  }
  const std::optional<model::Term> term = end ? term_of(step, end->timeline) : std::nullopt;
  if (!term) return std::nullopt;
  return model::Position{*term, end->timeline, end->lsn};
}

std::optional<model::Position> end_of_local_wal(const Step& step) {
  if (step.stopped()) return step.pg().wal_end;
  if (!step.running() || !step.answers().wal_exhausted) return std::nullopt;
  return model::Position{0, step.answers().timeline, step.answers().flush_lsn};
}

model::Position known_local_wal(const Step& step) {
  return end_of_local_wal(step).value_or(
      model::Position{0, step.pg().control->timeline, step.pg().control->checkpoint});
}

bool term_begins_timeline(const Step& step) {
  if (!step.keys().term || step.term_began_by("bootstrap")) return false;
  const model::TimelineRecord* record = timeline_record(step, step.keys().term->value.timeline);
  return record != nullptr && record->term == step.current_term();
}

bool written_here(const Step& step, uint32_t timeline) {
  const model::TimelineRecord* record = timeline_record(step, timeline);
  return record != nullptr && !record->node.empty() &&
         (term_of(step, timeline) || !step.pg().timeline_nonces.contains(timeline));
}

bool on_replaced_timeline(const Step& step) {
  const uint32_t timeline = known_local_wal(step).timeline;
  return step.led_by_standby() && step.keys().timelines.contains(timeline) &&
         step.pg().timeline_nonces.contains(timeline) && !term_of(step, timeline);
}

bool timeline_collides(const Step& step, uint32_t timeline, const UpstreamHistory& source) {
  const auto begin = step.pg().timeline_starts.find(timeline);
  const auto next = source.ends.lower_bound(timeline);
  const bool in_history = timeline == source.timeline || source.ends.contains(timeline);
  return in_history && begin != step.pg().timeline_starts.end() && next != source.ends.begin() &&
         std::prev(next)->second != begin->second;
}

const UpstreamHistory* upstream(const Step& step) {
  const std::optional<UpstreamHistory>& response = step.view.upstream;
  if (!response || !step.has_keys()) return nullptr;
  return step.no_cluster() || step.keys().initialize->value == std::to_string(response->system_id) ? &*response
                                                                                                   : nullptr;
}

}  // namespace pgdba::ha
