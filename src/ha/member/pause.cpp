#include "ha/member/pause.h"

#include <algorithm>

#include "ha/election/failover_request.h"
#include "ha/replica/topology.h"
#include "ha/standby_cluster/remote_primary.h"
#include "ha/step/timelines.h"
#include "ha/waits.h"
#include "model/tags.h"

namespace pgdba::ha {

using model::PgConfig;
using model::TermRecord;

// The old leader and the candidate take part from the publication on. After the takeover, so does every member that is
// not yet on the new timeline, because the new primary needs its standbys.
static bool takes_part_in_switchover(const Step& step, BootTime term_seen_at) {
  using State = model::Switchover::State;
  const model::ClusterView& keys = step.keys();
  const TermRecord& term = keys.term->value;
  if (keys.switchover) {
    const model::Switchover& record = keys.switchover->value;
    const bool open = record.term == term.term && record.from == term.leader &&
                      (record.state == State::draining || record.state == State::stopped);
    if (open && (record.from == step.self.name || record.to == step.self.name)) return true;
  }
  if (term.cause == "switchover" || term.cause == "handover" || term.cause == "recovery") {
    // A takeover that preceded the pause counts only for a limited time.
    const bool recent =
        !keys.config || keys.config->mod < keys.term->mod || step.now < term_seen_at + waits::kSwitchoverBeforePause;
    // pg_control shows only the last checkpoint, whereas the history file arrives with the timeline.
    const bool on_timeline = step.running() ? step.answers().timeline >= term.timeline
                                            : !step.present() || step.pg().control->timeline >= term.timeline ||
                                                  step.pg().timeline_starts.contains(term.timeline);
    if (recent && !on_timeline && (term.leader == step.self.name || term.from == step.self.name || step.is_standby()))
      return true;
  }
  if (!keys.failover || keys.failover->value.scheduled_at) return false;
  const std::string& candidate = keys.failover->value.candidate;
  if (step.in_standby_term() && !candidate.empty() && (term.leader == step.self.name || candidate == step.self.name))
    return true;
  // A requested candidate must leave its cascade first.
  return keys.leader && candidate == step.self.name &&
         !relay_chain(keys, step.self.name, step.self.tags).relays.empty();
}

// A new standby leader begins no timeline, so the upstream server shows whether a member has taken part in the
// switchover. Members that kept theirs could stream from each other in a circle.
static bool has_former_upstream(const Step& step, BootTime term_seen_at) {
  const model::ClusterView& keys = step.keys();
  const bool began_in_pause = keys.config && keys.config->mod < keys.term->mod;
  if (!began_in_pause || !step.in_standby_term() || !keys.leader || !step.is_standby()) return false;
  const PgConfig& config = step.pg().on_disk;
  const bool follows_member = config.upstream == PgConfig::Upstream::member;
  if (step.leader_name() != step.self.name) {
    const std::string& upstream = config.upstream_member;
    return follows_member && upstream != step.leader_name() && upstream != model::replicates_from(step.self.tags) &&
           std::ranges::count(relay_chain(keys, step.self.name, step.self.tags).relays, upstream) == 0;
  }
  const bool searches = !remote_urls(step).empty() && config.upstream_conn_url.empty();
  return follows_member || (searches && step.now < term_seen_at + waits::kRemoteSearchInPause);
}

static bool has_settled(const Step& step, const PauseInput& in) {
  if (!step.running() || !step.admits_clients() || !step.local_ready()) return false;
  if (!step.keys().leader && step.is_standby() && !in.frozen) return true;
  const bool leads = in.owns_lock && (step.is_primary() || step.in_standby_term());
  const bool follows = step.keys().leader && step.leader_name() != step.self.name &&
                       step.streams_from(in.relay.empty() ? step.leader_name() : in.relay) &&
                       step.answers().streaming_timeline >= step.keys().term->value.timeline && !in.frozen;
  return leads || follows || step.pg().loaded->upstream == PgConfig::Upstream::archive;
}

bool suspends_pause(const Step& step, const PauseInput& in) {
  if (step.config().pause && step.termless() && requested_candidate(step) == step.self.name) return true;
  if (!step.config().pause || !step.keys().term) return false;
  if (takes_part_in_switchover(step, in.term_seen_at) || has_former_upstream(step, in.term_seen_at)) return true;
  if (step.keys().leader &&
      (in.restart_requested || (in.reinitialization_requested && step.leader_name() != step.self.name)))
    return true;
  return step.pause_suspended() && !has_settled(step, in);
}

bool demotion_awaits_resume(const Step& step) {
  if (!step.config().pause || !step.config().standby_cluster || !step.rules.c10_role_kept_in_pause) return false;
  if (step.leader_name() != step.self.name || step.in_standby_term() || step.site_superseded()) return false;
  if (step.is_primary()) return true;
  // The recovery of a standby cluster also begins an ordinary term.
  if (step.term_began_by("recovery") && !step.pg().timeline_starts.contains(step.leader_timeline())) return false;
  return step.present() && written_here(step, known_local_wal(step).timeline);
}

}  // namespace pgdba::ha
