#include "ha/etcd/disk_recovery.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <map>
#include <set>
#include <utility>
#include <vector>

#include "ha/bootstrap/external_server.h"
#include "ha/election/acquisition.h"
#include "ha/etcd/disk_record.h"
#include "ha/etcd/etcd_tracker.h"
#include "ha/etcd/histories.h"
#include "ha/etcd/outdated_etcd.h"
#include "ha/member/local_server.h"
#include "ha/replica/kept_data.h"
#include "ha/step/keys.h"
#include "ha/step/postgres.h"
#include "ha/step/timelines.h"
#include "ha/waits.h"

namespace pgdba::ha {

using model::DataDir;
using model::DataWord;
using model::Key;
using model::KeyKind;
using model::PgProcess;
using model::SyncState;

constexpr model::Term kSkippedTerms = 1000;

bool DiskRecovery::cluster_is_lost(const Step& step) const {
  return !step.keys().config && step.no_cluster() && !step.keys().term && !etcd_.reset_at() &&
         (step.stopped() || end_) && step.present();
}

bool DiskRecovery::promotion_is_lost(const Step& step) const {
  return step.config().standby_cluster && has_newer_data_than_etcd(step, disk_);
}

bool DiskRecovery::applies(const Step& step) const {
  return step.no_cluster() || (!etcd_.reset_at() && only_etcd_is_behind(step, disk_));
}

static std::string_view what_etcd_lacks(const Step& step) {
  return step.no_cluster() ? "etcd has no record of this cluster" : "etcd has no record of the last promotion";
}

DataWord DiskRecovery::own_report(const Step& step) const {
  DataWord report;
  if (end_ && step.present()) report = *end_;
  report.system_id = step.pg().control ? step.pg().control->system_id : 0;
  report.may_lead = step.self.tags.may_lead();
  report.run_id = step.self.run_id;
  if (const auto& record = disk_.record(); record && record->system_id == report.system_id) {
    report.term = record->term;
    report.leader = record->leader;
    report.members = record->members;
    report.timelines = record->timelines;
    while (report.timelines.size() > kTimelinesWritten) report.timelines.erase(report.timelines.begin());
  }
  return report;
}

void DiskRecovery::publish_report(Step& step) {
  const bool needed = applies(step);
  if (step.keys().leader || !needed) end_.reset();
  const auto mine = step.keys().data.find(step.self.name);
  const bool published = mine != step.keys().data.end();
  const bool has_data = step.pg().data == DataDir::present && !step.pg().pristine && step.pg().bootstrap_failed.empty();
  if (has_data || !published) empty_since_ = {};
  if (!step.dcs_ready() || (!published && (!has_data || !needed))) return;
  const Key key{KeyKind::data, step.self.name};
  if (!needed) return void(step.emit(Txn{{}, {}, {key}}, "the cluster exists in etcd"));
  if (!has_data) {  // the reading may be wrong, or the disk may not be mounted yet
    if (empty_since_ == BootTime{}) empty_since_ = step.now;
    if (!step.waits_until(empty_since_ + waits::kDataReturns))
      return void(step.emit(Txn{{}, {}, {key}}, "the data directory is empty"));
  }
  DataWord report = own_report(step);
  if (!has_data) report.position.reset();
  if (published && mine->second.value == report) return;
  step.emit(Txn{{unchanged(KeyKind::initialize, step.keys().initialize)}, {Write{key, std::move(report), 0}}, {}},
            "this member has data");
}

// Returns true once the local position is known and final.
bool DiskRecovery::determine_end(Step& step) {
  if (end_) return true;
  if (!step.local_ready()) return false;
  if (!step.stopped()) {
    if (step.pg().process == PgProcess::running) stop_fast(step, "determining the end of local WAL");
    return false;
  }
  if (step.processes_remain()) return false;
  if (!step.pg().wal_end) {
    server_.measure_wal(step, "determining the end of local WAL");
    return false;
  }
  const uint32_t timeline = step.pg().wal_end->timeline;
  end_ = DataWord{};
  end_->position = model::Position{disk_.term_of_timeline(step, timeline), timeline, step.pg().wal_end->lsn};
  if (const auto nonce = step.pg().timeline_nonces.find(timeline); nonce != step.pg().timeline_nonces.end())
    end_->nonce = nonce->second;
  return true;
}

DiskRecovery::Successor DiskRecovery::choose_successor(const Step& step) const {
  std::set<std::string> needed{step.self.name};
  for (const auto& [name, report] : step.keys().data) {
    needed.insert(name);
    if (step.rules.d2_all_members) needed.insert(report.value.members.begin(), report.value.members.end());
  }
  std::vector<std::string> missing;
  std::string best, foreign;
  std::optional<model::Position> most;
  const auto rank = [&](const std::string& name) {
    const model::Tags tags = step.member(name) == nullptr ? model::Tags{} : step.member(name)->tags;
    return std::pair(tags.may_lead(), tags.failover_priority);
  };
  auto reports = step.keys().data;
  reports[step.self.name].value = own_report(step);  // etcd may not have the newest one yet
  for (const std::string& name : needed) {
    const auto report = reports.find(name);
    if (name != step.self.name && !step.keys().members.contains(name)) {
      missing.push_back(name + " (not running)");
    } else if (report == reports.end()) {
      missing.push_back(name + " (without data)");
    } else if (report->second.value.system_id != step.pg().control->system_id) {
      foreign = name;
    } else if (report->second.value.members.empty()) {
      missing.push_back(name + " (without a record of its cluster)");
    } else if (!report->second.value.position) {
      missing.push_back(name + " (reading its position)");
    } else if (const model::Position theirs = dated_position(report->second.value, reports); theirs.term == 0) {
      missing.push_back(fmt::format("{} (its timeline {} is not recorded)", name, theirs.timeline));
    } else if (!most || theirs > *most || (theirs == *most && rank(name) > rank(best))) {
      most = theirs;
      best = name;
    }
  }
  const std::string_view lost = what_etcd_lacks(step);
  if (!foreign.empty()) {
    return {"", fmt::format("{}, and {} has data from a different database system; to compare them and choose, run: "
                            "pgdba cluster recover",
                            lost, foreign)};
  }
  if (!missing.empty()) {
    return {"", fmt::format("{}: all members must report their positions to determine the newest data; missing: {}. To "
                            "continue without them, run: pgdba cluster recover",
                            lost, fmt::join(missing, ", "))};
  }
  if (const auto others = conflicting_members(reports.at(best).value, reports);
      !others.empty() && step.rules.d6_compare_histories) {
    return {"",
            fmt::format("{}, and the history of {} conflicts with that of {}; to choose, run: pgdba cluster recover",
                        lost, best, fmt::join(others, ", "))};
  }
  if (!rank(best).first) {
    return {"", fmt::format("{}, and {}, which has the newest data, cannot be promoted (nofailover): remove the tag, "
                            "or run: pgdba cluster recover",
                            lost, best)};
  }
  return {best, fmt::format("{}: {} has the newest data and becomes the leader", lost, best)};
}

bool DiskRecovery::recover(Step& step) {
  step.observe(100ms);
  if (external_.is_unmanaged(step)) {
    step.say(kNotAlone);
    return true;
  }
  if (!step.present()) {
    step.say(
        "etcd has no record of this cluster, and pg_control cannot be read ({}); if no other member can become the "
        "leader, run: pgdba cluster recover",
        step.pg().unusable_why);
    return true;
  }
  step.say("{}: determining the end of local WAL", what_etcd_lacks(step));
  if (!determine_end(step)) return true;
  const Successor successor = choose_successor(step);
  const auto mine = step.keys().data.find(step.self.name);
  if (successor.name == step.self.name && mine != step.keys().data.end() && mine->second.value == own_report(step)) {
    step.say(successor.why);
    lead_with_local_data(step, Cause::newest_data);
    return true;
  }
  if (step.stopped()) server_.start_standby(step, "no leader: serving reads only");
  step.say(successor.why);
  return false;
}

// The disk record can be behind the WAL. Members whose timeline etcd lacks would not follow this one (D5).
static std::map<uint32_t, model::TimelineRecord> timelines_with_reported(const Step& step,
                                                                         const model::ClusterRecord& record) {
  auto timelines = record.timelines;
  for (auto& [number, timeline] : timelines) {  // R8
    if (const std::string kept = kept_nonce(step, timeline.nonce); has_nonce(step, number, kept)) timeline.nonce = kept;
  }
  for (const auto& [name, report] : step.keys().data) {
    for (const auto& [number, timeline] : report.value.timelines) {
      if (has_nonce(step, number, timeline.nonce)) timelines.emplace(number, timeline);
    }
  }
  return timelines;
}

void DiskRecovery::lead_with_local_data(Step& step, Cause cause) {
  if (!step.dcs_ready()) return;
  const model::ClusterView& keys = step.keys();
  Txn txn{
      {absent(KeyKind::leader), unchanged(KeyKind::initialize, keys.initialize), unchanged(KeyKind::sync, keys.sync)},
      {},
      {}};
  uint32_t newest = acquisition_.next_timeline(step) - 1;
  for (const auto& [name, report] : keys.data) {
    txn.compares.push_back(at_revision(KeyKind::data, report.mod, name));
    txn.deletes.push_back(Key{KeyKind::data, name});
    if (report.value.position) newest = std::max(newest, report.value.position->timeline);
    step.note_term(report.value.term);
  }
  create_cluster_keys(step, txn, std::to_string(step.pg().control->system_id));
  if (const auto& record = disk_.record(); record && record->system_id == step.pg().control->system_id) {
    const auto timelines = timelines_with_reported(step, *record);
    for (const auto& [number, timeline] : timelines) {
      newest = std::max(newest, number);
      // A leader under an outdated etcd may have used the number again (D5).
      const bool reused = disk_.term_of_timeline(step, number) != 0 && !term_of(step, number);
      if ((keys.timelines.contains(number) && !reused) || number + kTimelinesWritten <= timelines.rbegin()->first)
        continue;
      txn.puts.emplace_back(timeline_key(number), timeline, 0);
    }
  }
  // If this member fails before its promotion, maximum_lag_on_failover must not count from a snapshot's position.
  if (const Lsn end = known_local_wal(step).lsn; keys.status && keys.status->value.optime < end) {
    auto status = keys.status->value;
    status.optime = end;
    txn.puts.push_back(put(KeyKind::status, status));
  }
  Claim claim{"recovery", "all members have reported their positions, and none is ahead", newest + 1};
  if (cause == Cause::forced) {
    claim.reason = "requested by the operator";
    claim.forced = true;
    if (step.no_cluster() || etcd_.doubted(step)) claim.skipped_terms = kSkippedTerms;
  }
  if (step.sync_wanted()) claim.sync = SyncState{step.self.name, 0, {}};
  acquisition_.acquire(step, std::move(txn), claim);
}

}  // namespace pgdba::ha
