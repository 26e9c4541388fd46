#include "ha/standby_cluster/remote_primary.h"

#include <fmt/format.h>

#include <algorithm>
#include <tuple>

#include "ha/replica/data_replacement.h"
#include "ha/step/timelines.h"
#include "ha/waits.h"

namespace pgdba::ha {

using model::PgConfig;
using model::TermRecord;

std::span<const std::string> remote_urls(const Step& step) {
  const auto& standby = step.config().standby_cluster;
  if (!standby || step.site_superseded()) return {};
  return standby->conn_urls;
}

WalRelation relation_to(const Step& step, UpstreamHistory source) {
  if (!step.rules.c2_remote_marks) source.marks.clear();
  return compare_wal(step.pg(), known_local_wal(step), source);
}

bool may_be_deposed(const Step& step, const UpstreamHistory& source) {
  uint32_t timeline = known_local_wal(step).timeline;
  // Without a known end, the WAL can extend to any timeline that has a history file.
  if (!end_of_local_wal(step) && !step.pg().timeline_starts.empty())
    timeline = std::max(timeline, step.pg().timeline_starts.rbegin()->first);
  return step.rules.c3_no_older_primary && source.timeline < timeline && !written_here(step, timeline);
}

bool has_unsaved_wal(const Step& step) {
  const Lsn written = step.keys().term->value.demoted_at;
  return step.rules.c4_save_own_wal && step.config().site.linked && written != Lsn{} &&
         step.config().site.saved_lsn != written;
}

void RemotePrimary::completed(const Step& step, const Finished& finished) {
  const auto* fetch = finished.as<FetchHistory>();
  if (fetch == nullptr || fetch->from != model::kRemotePrimary) return;
  const std::string& text = finished.done.text;
  queries_[fetch->conn_url] = {false, step.now, finished.ok() ? "" : text.empty() ? "no response" : text};
}

bool RemotePrimary::query(Step& step, Lsn next) {
  const Duration interval = step.streams_from(model::kRemotePrimary) ? waits::kRemoteCheck : waits::kRemoteSearch;
  bool complete = true;
  for (const std::string& url : remote_urls(step)) {
    Query& last = queries_[url];
    complete = complete && last.finished_at != BootTime{} && step.now < last.finished_at + waits::kRemoteAnswerLasts;
    if (last.pending || step.waits_until(last.finished_at + interval)) continue;
    last.pending = true;
    step.emit(FetchHistory{model::kRemotePrimary, url, next}, "the role and history of " + url);
  }
  return complete;
}

const UpstreamHistory* RemotePrimary::source(const Step& step) const {
  const auto rank = [&](const UpstreamHistory& response) {
    const bool same_system = !step.present() || response.system_id == step.pg().control->system_id;
    return std::tuple(same_system, !response.in_recovery, response.timeline, response.flush_lsn,
                      response.from == step.pg().on_disk.upstream_conn_url);
  };
  const UpstreamHistory* best = nullptr;
  for (const std::string& url : remote_urls(step)) {
    const auto last = queries_.find(url);
    const auto response = step.view.remote.find(url);
    if (last == queries_.end() || response == step.view.remote.end() || !last->second.error.empty()) continue;
    if (step.now >= response->second.asked_at + waits::kRemoteAnswerLasts) continue;
    if (best == nullptr || rank(response->second) > rank(*best)) best = &response->second;
  }
  return best;
}

std::string RemotePrimary::why_no_source(const Step& step) const {
  for (const std::string& url : remote_urls(step)) {
    if (const auto last = queries_.find(url); last != queries_.end() && !last->second.error.empty()) {
      return fmt::format("could not reach the remote primary of standby_cluster ({}: {})", url, last->second.error);
    }
  }
  return "waiting for a primary among the hosts of standby_cluster";
}

void RemotePrimary::note_end_of_wal(const Step& step) {
  const model::Position end = known_local_wal(step);
  if (end.timeline == end_.timeline && end.lsn == end_.lsn) return;
  end_ = end;
  end_since_ = step.now;
}

bool RemotePrimary::supersedes_local_wal(Step& step) {
  query(step);
  const UpstreamHistory* best = source(step);
  return best != nullptr && !best->in_recovery && best->system_id == step.pg().control->system_id &&
         !has_unsaved_wal(step);
}

void RemotePrimary::copy(Step& step, const std::string& why, bool by_clone) {
  step.observe(100ms);
  query(step);
  if (step.copying()) return step.say("{} from the remote primary", step.under_way<Clone>() ? "cloning" : "rewinding");
  const UpstreamHistory* best = source(step);
  const bool archive_only = step.config().standby_cluster && !step.site_superseded() && remote_urls(step).empty();
  if (!archive_only && (best == nullptr || (best->in_recovery && remote_urls(step).size() > 1)))
    return step.say("{}: {}", why, why_no_source(step));
  if (best != nullptr && !step.no_cluster() && step.keys().initialize->value != std::to_string(best->system_id)) {
    return step.say("{}: {} belongs to a different database system; check standby_cluster.host", why, best->from);
  }
  step.say(why);
  // A stale view could hide a promotion of this cluster.
  if (!step.local_ready() || !step.dcs_ready() || step.now > step.keys().as_of + step.budgets.ttl) return;
  replacement_.replace(step, why, by_clone, model::kRemotePrimary, best == nullptr ? "" : best->from);
}

bool RemotePrimary::may_lose_local_wal(const Step& step) const {
  const bool promised = step.rules.c6_demoted_reads && step.config().synchronous_mode != model::SyncMode::off;
  if (!promised || !step.in_standby_term()) return false;
  const auto end = end_of_local_wal(step);
  if (!end && !step.pg().fresh_copy) return true;
  if (!written_here(step, known_local_wal(step).timeline) && !on_replaced_timeline(step)) return false;
  if (!end) return true;
  const TermRecord& term = step.keys().term->value;
  if (end->timeline == term.timeline && end->lsn <= term.preserved_to && !on_replaced_timeline(step)) return false;
  const UpstreamHistory* best = source(step);
  return best == nullptr || relation_to(step, *best) != WalRelation::ancestor;
}

void RemotePrimary::admit_clients(const Step& step, PgConfig& want) const {
  want.gate_closed = step.site_superseded() || (want.gate_closed && may_lose_local_wal(step));
}

void RemotePrimary::warn_of_blocked_clients(Step& step) {
  if (!step.running() || !step.pg().on_disk.gate_closed || step.site_superseded() || !end_of_local_wal(step) ||
      !may_lose_local_wal(step))
    return;
  query(step);
  step.report(
      "remote_primary_not_followed",
      fmt::format("clients are blocked because the remote primary may lack WAL that this member has (up to {}); check "
                  "standby_cluster.host, or promote one of the two clusters: pgdba cluster promote",
                  format_lsn(end_of_local_wal(step)->lsn)));
}

}  // namespace pgdba::ha
