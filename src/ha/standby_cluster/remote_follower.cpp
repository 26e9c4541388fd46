#include "ha/standby_cluster/remote_follower.h"

#include <fmt/format.h>

#include <algorithm>

#include "ha/member/local_server.h"
#include "ha/replica/rejoin.h"
#include "ha/replica/unused_timelines.h"
#include "ha/standby_cluster/remote_primary.h"
#include "ha/standby_cluster/standby_term.h"
#include "ha/step/postgres.h"
#include "ha/step/timelines.h"
#include "ha/waits.h"

namespace pgdba::ha {

using model::PgConfig;
using model::PgState;

// Empty if the diverged data may be replaced.
static std::string why_keep_diverged_data(const Step& step, const UpstreamHistory& source) {
  if (source.in_recovery) return "that server is not a primary";
  if (may_be_deposed(step, source)) {
    return fmt::format(
        "that server is on an older timeline and may have been deposed; to discard the newer data, run: pgdba cluster "
        "reinit {} --force",
        step.self.name);
  }
  if (has_unsaved_wal(step)) return "this site wrote that WAL; to save it and continue, run: pgdba cluster demote";
  if (step.config().pause && step.rules.c10_role_kept_in_pause)
    return "the cluster is paused; to discard it, run: pgdba cluster resume";
  for (const auto& [name, member] : step.keys().members) {
    if (name != step.self.name && step.running() && member.value.state == PgState::creating_replica)
      return fmt::format("waiting until {} has finished cloning", name);
  }
  return {};
}

// Returns true if the data is being replaced. Otherwise the server runs on without this source.
bool RemoteFollower::resolve_divergence(Step& step, const UpstreamHistory& source, WalRelation relation) {
  if (relation == WalRelation::other_system) {
    step.say("{} belongs to a different database system; check standby_cluster.host", source.from);
    return false;
  }
  const model::Position end = known_local_wal(step);
  const std::string why = fmt::format("local WAL, which ends at {} on timeline {}, is not in the history of {}",
                                      format_lsn(end.lsn), end.timeline, source.from);
  if (const std::string obstacle = why_keep_diverged_data(step, source); !obstacle.empty()) {
    step.say(why + ": " + obstacle);
    return false;
  }
  if (relation == WalRelation::diverged) return rejoin_.rewind_or_clone(step, why, true);
  return rejoin_.rewind_or_clone(step, why + ", which has a different timeline with the same number", false);
}

// Returns true if the data is being replaced because the source no longer has the next WAL segment.
bool RemoteFollower::resolve_missing_wal(Step& step, const UpstreamHistory& source) {
  const bool gone = source.removed && source.next == stall_.overdue() && source.next < source.flush_lsn;
  if (gone && !source.in_recovery) {
    why_cloning_ = fmt::format("WAL starting at {} is no longer available on {}", format_lsn(source.next), source.from);
  } else if (!step.stopped()) {
    why_cloning_.clear();
  }
  if (why_cloning_.empty()) return false;
  if (!step.config().postgresql.clone_on_missing_wal) {
    step.say("{}, and postgresql.clone_on_missing_wal is off: run pgdba cluster reinit {} --force", why_cloning_,
             step.self.name);
    return false;
  }
  remote_.copy(step, why_cloning_, true);
  return true;
}

// The configuration for the current source; nullopt while the data or the timeline records are being changed.
std::optional<PgConfig> RemoteFollower::choose_config(Step& step) {
  const bool queried = remote_.query(step, step.running() ? stall_.overdue() : Lsn{});
  const UpstreamHistory* source = remote_.source(step);
  if (!queried && source != nullptr && source->in_recovery) source = nullptr;
  PgConfig want = standby_config(step, step.site_superseded() ? PgConfig::Upstream::none : PgConfig::Upstream::remote);
  const WalRelation relation = source == nullptr ? WalRelation::ancestor : relation_to(step, *source);
  // pg_rewind can copy WAL that the primary has not flushed yet, so being ahead is no reason to discard data.
  const bool fits = relation == WalRelation::ancestor || relation == WalRelation::ahead;
  if (source == nullptr || (!fits && (!queried || source->asked_at <= remote_.local_end_since()))) {
    if (!remote_urls(step).empty() && source == nullptr) step.say(remote_.why_no_source(step));
    // A stream that works is kept, for example when the source has no free connection for the query.
    const bool streams = step.running() && !step.answers().streaming_from.empty();
    if (streams && std::ranges::count(remote_urls(step), step.pg().on_disk.upstream_conn_url) > 0)
      want = step.pg().on_disk;
    if (source != nullptr || !queried) return step.stopped() ? std::nullopt : std::optional(want);
    remote_.admit_clients(step, want);
    return standby_term_.record_timelines(step, nullptr) ? std::optional(want) : std::nullopt;
  }
  if (!fits) {
    if (resolve_divergence(step, *source, relation)) return std::nullopt;
    if (source->in_recovery) remote_.admit_clients(step, want);
    return standby_term_.record_timelines(step, nullptr) ? std::optional(want) : std::nullopt;
  }
  if (unused_timelines_.discard_abandoned(step, *source) || resolve_missing_wal(step, *source) ||
      !standby_term_.record_timelines(step, source))
    return std::nullopt;
  remote_.admit_clients(step, want);
  if (relation == WalRelation::ahead && source->asked_at > remote_.local_end_since() && step.streams_from("")) {
    step.say("local WAL is ahead of {}; if that server has lost WAL, run: pgdba cluster reinit {} --force",
             source->from, step.self.name);
    if (source->in_recovery) step.say(remote_.why_no_source(step));
  }
  const bool substitute = source->in_recovery && (remote_urls(step).size() > 1 || step.config().site.linked);
  want.upstream_member = substitute ? model::kRemoteStandby : model::kRemotePrimary;
  want.upstream_conn_url = source->from;
  return want;
}

bool RemoteFollower::replicate(Step& step) {
  const bool streams = step.running() && !step.answers().streaming_from.empty();
  if (streams || streamed_at_ == BootTime{}) streamed_at_ = step.now;
  if (!streams) step.observe(200ms);
  if (step.stopped() && (!step.local_ready() || !step.pg().all_dead)) return false;
  if (step.stopped() && !step.pg().wal_end && !step.pg().fresh_copy && step.now >= server_.measure_retry_at()) {
    server_.measure_wal(step, "checking whether local WAL has diverged from the remote primary");
    return false;
  }
  remote_.note_end_of_wal(step);
  if (stall_.since() < server_.started_since()) stall_ = {};
  if (step.running()) stall_.observe(step);
  const std::string routine = step.state();
  const std::optional<PgConfig> want = choose_config(step);
  if (step.site_superseded()) {
    step.say("the other site was promoted, so this site rejects clients; to follow it, run: pgdba cluster demote");
    step.report("remote_primary_not_followed", step.state());
  } else if (!remote_urls(step).empty() && step.now >= streamed_at_ + waits::kNextWal) {
    step.report("remote_primary_not_followed",
                "the standby leader is not streaming: " +
                    (step.state() != routine ? step.state()
                                             : "check standby_cluster.primary_slot_name and the PostgreSQL log"));
  }
  remote_.warn_of_blocked_clients(step);
  return want && server_.run_standby(step, *want, "leading the standby cluster");
}

}  // namespace pgdba::ha
