#include "ha/etcd/outdated_etcd.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>

#include "ha/etcd/disk_record.h"
#include "ha/member/local_server.h"
#include "ha/replica/kept_data.h"
#include "ha/step/postgres.h"
#include "ha/step/timelines.h"

namespace pgdba::ha {

static bool can_compare_timelines(const Step& step) {
  return step.rules.d5_keep_lost_timeline && step.rules.r1_unique_timelines && step.present() && !step.no_cluster() &&
         !step.of_another_cluster() && !step.termless() && !step.keys().timelines.empty();
}

// The timeline of the last forced recovery, unless this member has followed it or one of a later term; otherwise 0.
static uint32_t unfollowed_forced_timeline(const Step& step) {
  const auto& timelines = step.keys().timelines;
  const auto forced =
      std::find_if(timelines.rbegin(), timelines.rend(), [](const auto& each) { return each.second.value.forced; });
  if (forced == timelines.rend()) return 0;
  const auto followed = [&](const auto& each) {
    const model::TimelineRecord& record = each.second.value;
    return record.term >= forced->second.value.term && has_nonce(step, each.first, record.nonce);
  };
  return std::ranges::any_of(timelines, followed) ? 0 : forced->first;
}

std::string awaited_forced_leader(const Step& step) {
  const uint32_t timeline = unfollowed_forced_timeline(step);
  if (timeline == 0 || !step.present() || !step.rules.d6_compare_histories) return {};
  const model::TimelineRecord& forced = step.keys().timelines.at(timeline).value;
  const auto own = own_position(step);
  const bool same_wal = own && own->timeline == forced.parent && own->lsn == forced.begins;
  return same_wal || forced.node == step.self.name ? "" : forced.node;
}

// A forced recovery (D3) abandons the data of members that have neither seen its timeline nor followed a later one.
static bool missed_recovery(const Step& step, const model::ClusterRecord& stored) {
  const uint32_t forced = unfollowed_forced_timeline(step);
  if (forced == 0) return false;
  const auto seen = stored.timelines.find(forced);
  return seen == stored.timelines.end() || seen->second.nonce != timeline_record(step, forced)->nonce;
}

// Empty if there is none. A higher timeline alone does not count, because a recovery may have abandoned it.
static std::string member_ahead_of_etcd(const Step& step) {
  const uint32_t newest = step.keys().timelines.rbegin()->first;
  for (const auto& [name, member] : step.keys().members) {
    if (name != step.self.name && member.value.etcd_reset && member.value.timeline > newest) return name;
  }
  return {};
}

// A demoted cluster replaces its own record if the remote primary has used the number (C2). A key that was created for
// the remote timeline shows that etcd never had the local one.
static bool replaced_by_remote(const Step& step, const model::Keyed<model::TimelineRecord>& key) {
  return key.value.node.empty() && (key.mod != key.create || key.create <= step.keys().initialize->mod);
}

std::string lost_local_timeline(const Step& step, const DiskRecord& disk) {
  const auto& stored = disk.record();
  if (!can_compare_timelines(step) || step.pg().timeline_starts.empty() || !stored) return {};
  if (const uint32_t kept = kept_timeline(step, stored); kept != 0) return local_mark(step, kept);
  const auto end = end_of_local_wal(step);
  const uint32_t timeline = end ? end->timeline : step.pg().timeline_starts.rbegin()->first;
  if (stored->system_id != step.pg().control->system_id || disk.term_of_timeline(step, timeline) == 0) return {};
  // Old records are not rewritten after a loss of etcd, and a record without a member is another cluster's (C2).
  const model::TimelineRecord& local = stored->timelines.at(timeline);
  if (timeline <= step.keys().timelines.begin()->first || local.node.empty()) return {};
  const auto key = step.keys().timelines.find(timeline);
  if (key == step.keys().timelines.end()) return local.nonce;
  return key->second.value.nonce == local.nonce || replaced_by_remote(step, key->second) ? "" : local.nonce;
}

std::string lost_or_rejected_timeline(const Step& step, const DiskRecord& disk) {
  if (awaited_forced_leader(step).empty()) return lost_local_timeline(step, disk);
  return local_mark(step, known_local_wal(step).timeline);
}

bool has_newer_data_than_etcd(const Step& step, const DiskRecord& disk) {
  return !lost_local_timeline(step, disk).empty() && !missed_recovery(step, *disk.record());
}

bool etcd_is_outdated(const Step& step, const DiskRecord& disk) {
  if (!can_compare_timelines(step) || step.is_primary() || step.copying()) return false;
  const bool may_take_lock = !step.keys().leader || step.leader_name() == step.self.name;
  return has_newer_data_than_etcd(step, disk) || (may_take_lock && !member_ahead_of_etcd(step).empty());
}

// Every new term reserves a timeline or records a return (R8). One that began after the restore is unknown to a member
// whose record was last written before it.
static bool has_seen_current_term(const Step& step, const model::ClusterRecord& stored) {
  const model::TimelineRecord* current = timeline_record(step, step.leader_timeline());
  const auto seen = stored.timelines.find(step.leader_timeline());
  if (current == nullptr || seen == stored.timelines.end() || seen->second.nonce != current->nonce) return false;
  if (current->returns.empty()) return true;
  const auto& [position, nonce] = *current->returns.rbegin();
  return seen->second.returns.contains(position) && seen->second.returns.at(position) == nonce;
}

bool only_etcd_is_behind(const Step& step, const DiskRecord& disk) {
  // Whether this cluster or another one is the primary may have changed since the snapshot.
  const bool has_other_site = step.of_remote_primary() || step.in_standby_term() || step.config().site.linked;
  if (step.keys().leader || step.config().pause || has_other_site || !etcd_is_outdated(step, disk)) return false;
  return !has_newer_data_than_etcd(step, disk) ||
         (kept_timeline(step, disk.record()) == 0 && has_seen_current_term(step, *disk.record()));
}

static void keep_newer_data(Step& step, uint32_t timeline, const LocalServer& server) {
  const std::string why = step.state() + ", because another member resumed with older data";
  step.say(why);
  keep_timeline(step, timeline, why);
  server.run_standby(step, standby_config(step, model::PgConfig::Upstream::none), why);
  step.report("writes_kept", why, step.self.name);
}

void await_forced_recovery(Step& step, const DiskRecord& disk, const LocalServer& server) {
  step.observe(100ms);
  if (!has_newer_data_than_etcd(step, disk)) {
    return server.start_standby(step, fmt::format("{} has newer data, whose timeline does not match the record in etcd",
                                                  member_ahead_of_etcd(step)));
  }
  if (const uint32_t kept = kept_timeline(step, disk.record()); kept != 0) return keep_newer_data(step, kept, server);
  server.start_standby(step, "the local timeline does not match the record in etcd");
  std::string remedy = "start the members that were running before the restore, then run: pgdba cluster recover";
  if (step.keys().leader && step.leader_name() != step.self.name) {
    remedy = fmt::format(
        "to keep this data, stop {0} if it is a primary and run: pgdba cluster recover; to discard it, run: pgdba "
        "cluster reinit {1}",
        step.leader_name(), step.self.name);
  }
  step.report("etcd_restored", remedy);
}

}  // namespace pgdba::ha
