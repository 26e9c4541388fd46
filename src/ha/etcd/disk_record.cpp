#include "ha/etcd/disk_record.h"

#include <algorithm>
#include <cstdlib>
#include <map>

#include "ha/replica/kept_data.h"
#include "ha/step/timelines.h"
#include "ha/waits.h"

namespace pgdba::ha {

using model::DataDir;

void DiskRecord::completed(const Step& step, const Finished& finished) {
  const auto* kept = finished.as<KeepRecord>();
  if (kept == nullptr) return;
  if (finished.ok()) {
    record_ = kept->record;
  } else {
    compared_with_ = 0;
    retry_at_ = step.now + waits::kRetry;
  }
}

void DiskRecord::note_terms(Step& step) const {
  const model::ClusterView& keys = step.keys();
  step.note_term(step.current_term());
  for (const auto& [name, member] : keys.members) step.note_term(member.value.term);
  if (!keys.timelines.empty()) step.note_term(keys.timelines.rbegin()->second.value.term);
  for (const auto& [name, promise] : keys.promises) step.note_term(promise.value.term);
  step.note_term(step.pg().on_disk.term);
  if (step.view.freeze_record) step.note_term(step.view.freeze_record->term);
  const auto& nonces = step.pg().timeline_nonces;
  if (!step.rules.w13_etcd_reset || nonces.empty()) return;
  if (step.self.custom_bootstrap && step.pg().data != DataDir::present)
    return;  // these may belong to the backup's cluster
  // Each local timeline that etcd lacks began in a term that etcd has lost. The count starts at the newest timeline
  // with a recorded term, because adopted data has more timelines than terms.
  uint32_t known = keys.timelines.empty() ? 0 : keys.timelines.rbegin()->first;
  model::Term term = keys.timelines.empty() ? 0 : keys.timelines.rbegin()->second.value.term;
  for (auto each = nonces.upper_bound(known); each != nonces.end(); ++each) {
    if (const model::Term recorded = term_of_timeline(step, each->first); recorded != 0) {
      known = each->first;
      term = recorded;
    }
  }
  if (const uint32_t local = nonces.rbegin()->first; local >= known) step.note_term(term + (local - known));
}

void DiskRecord::update(Step& step, bool etcd_was_reset) {
  if (!step.present()) return;  // the record may then belong to another cluster
  if (record_ && record_->system_id == step.pg().control->system_id) step.note_term(record_->term);
  if (step.no_cluster() || etcd_was_reset || step.of_another_cluster()) return;
  const model::ClusterView& keys = step.keys();
  if ((compared_with_ == keys.revision && record_) || step.under_way<KeepRecord>() || step.now < retry_at_) return;
  const bool promotes =
      record_ && step.term_is_ours() && term_begins_timeline(step) && step.current_term() > record_->term;
  if (!promotes && step.now < throttled_until_) return;
  const auto id = std::strtoull(keys.initialize->value.c_str(), nullptr, 10);
  model::ClusterRecord next;
  if (record_ && record_->system_id == id) next = *record_;
  next.system_id = id;
  if (keys.term && keys.term->value.term >= next.term) {
    next.term = keys.term->value.term;
    next.leader = keys.term->value.leader;
  } else if (!keys.term && keys.leader) {
    next.leader = keys.leader->value;
  }
  next.members.insert(step.self.name);
  if (!next.leader.empty()) next.members.insert(next.leader);
  for (const auto& [name, member] : keys.members) next.members.insert(name);
  if (keys.sync) next.members.insert(step.sync().standbys.begin(), step.sync().standbys.end());
  for (const auto& [number, timeline] : keys.timelines) {
    if (number == next.acknowledged.timeline && next.timelines[number].nonce != timeline.value.nonce)
      next.acknowledged = {};
    next.timelines[number] = with_known_returns(number, timeline.value);
  }
  compared_with_ = keys.revision;
  if (record_ == next) return;
  throttled_until_ = step.now + waits::kRetrySoon;
  step.emit(KeepRecord{std::move(next)}, "needed for recovery from etcd data loss");
}

void DiskRecord::note_acknowledged(Step& step, const model::Position& position) {
  if (term_of_timeline(step, position.timeline) == 0 || record_->acknowledged == position) return;
  if (step.under_way<KeepRecord>() || step.now < std::max(retry_at_, next_position_at_)) return;
  next_position_at_ = step.now + waits::kPositionRecorded;
  model::ClusterRecord next = *record_;
  next.acknowledged = position;
  step.emit(KeepRecord{std::move(next)}, "needed to recognize an election among older copies");
}

bool DiskRecord::names(const Step& step, const std::set<std::string>& members) const {
  return !step.rules.d2_all_members || members.empty() || (record_ && std::ranges::includes(record_->members, members));
}

model::Term DiskRecord::term_of_timeline(const Step& step, uint32_t timeline) const {
  if (!record_) return 0;
  const auto known = record_->timelines.find(timeline);
  if (known == record_->timelines.end()) return 0;
  const std::string& nonce = known->second.nonce;
  return has_nonce(step, timeline, nonce) || has_nonce(step, timeline, kept_nonce(step, nonce)) ? known->second.term
                                                                                                : 0;
}

model::TimelineRecord DiskRecord::with_known_returns(uint32_t timeline, model::TimelineRecord record) const {
  constexpr size_t kReturnsKept = 32;
  if (record_ && record_->timelines.contains(timeline) && record_->timelines.at(timeline).nonce == record.nonce)
    record.returns.merge(std::map(record_->timelines.at(timeline).returns));
  while (record.returns.size() > kReturnsKept) record.returns.erase(record.returns.begin());
  return record;
}

}  // namespace pgdba::ha
