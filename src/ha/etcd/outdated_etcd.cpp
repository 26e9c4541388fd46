#include "ha/etcd/outdated_etcd.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <string>

#include "ha/etcd/disk_record.h"
#include "ha/member/local_server.h"
#include "ha/step/timelines.h"

namespace pgdba::ha {

static bool can_compare_timelines(const Step& step) {
  return step.rules.d5_keep_lost_timeline && step.rules.r1_unique_timelines && step.present() && !step.no_cluster() &&
         !step.of_another_cluster() && !step.termless() && !step.keys().timelines.empty();
}

// A recovery (D2, D3) writes `initialize` and the record of its new timeline in one transaction. Data that has none of
// the timelines since then was abandoned by that recovery.
static bool missed_recovery(const Step& step) {
  const auto& timelines = step.keys().timelines;
  const auto begun = std::find_if(timelines.rbegin(), timelines.rend(),
                                  [&](const auto& each) { return each.second.mod == step.keys().initialize->mod; });
  if (begun == timelines.rend()) return false;
  return std::none_of(timelines.rbegin(), std::next(begun),
                      [&](const auto& each) { return has_nonce(step, each.first, each.second.value.nonce); });
}

// Empty if there is none. A higher timeline alone does not count, because a recovery may have abandoned it.
static std::string member_ahead_of_etcd(const Step& step) {
  const uint32_t newest = step.keys().timelines.rbegin()->first;
  for (const auto& [name, member] : step.keys().members) {
    if (name != step.self.name && member.value.etcd_reset && member.value.timeline > newest) return name;
  }
  return {};
}

bool etcd_lost_local_timeline(const Step& step, const DiskRecord& disk) {
  const auto& stored = disk.record();
  if (!can_compare_timelines(step) || step.pg().timeline_starts.empty() || !stored) return false;
  const auto end = end_of_local_wal(step);
  const uint32_t timeline = end ? end->timeline : step.pg().timeline_starts.rbegin()->first;
  if (stored->system_id != step.pg().control->system_id || disk.term_of_timeline(step, timeline) == 0) return false;
  // Old records are not rewritten after a loss of etcd, and a record without a member is another cluster's (C2).
  if (timeline <= step.keys().timelines.begin()->first || stored->timelines.at(timeline).node.empty()) return false;
  const model::TimelineRecord* record = timeline_record(step, timeline);
  return record == nullptr || (!record->node.empty() && !has_nonce(step, timeline, record->nonce));
}

bool has_newer_data_than_etcd(const Step& step, const DiskRecord& disk) {
  return etcd_lost_local_timeline(step, disk) && !missed_recovery(step);
}

bool etcd_is_outdated(const Step& step, const DiskRecord& disk) {
  if (!can_compare_timelines(step) || step.is_primary() || step.copying()) return false;
  const bool may_take_lock = !step.keys().leader || step.leader_name() == step.self.name;
  return has_newer_data_than_etcd(step, disk) || (may_take_lock && !member_ahead_of_etcd(step).empty());
}

void await_forced_recovery(Step& step, const DiskRecord& disk, const LocalServer& server) {
  step.observe(100ms);
  if (!has_newer_data_than_etcd(step, disk)) {
    return server.start_standby(step, fmt::format("{} has newer data, whose timeline does not match the record in etcd",
                                                  member_ahead_of_etcd(step)));
  }
  server.start_standby(step, "the local timeline does not match the record in etcd");
  std::string remedy = "start the members that were running before the restore, then run: pgdba cluster recover";
  if (step.keys().leader && step.leader_name() != step.self.name) {
    remedy = fmt::format(
        "to keep this data, stop {0} if it is a primary and run: pgdba cluster recover; to discard it, run: pgdba "
        "cluster reinit {1}",
        step.leader_name(), step.self.name);
  }
  step.report_problem("etcd was restored from a snapshot that is older than this member's data; " + remedy);
}

}  // namespace pgdba::ha
