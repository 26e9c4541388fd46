// The remote servers of a standby cluster: selects the source, and replaces local data that has diverged from it.
//
// Invariant (C3): data is discarded only for a remote primary of the same database system, which answered after local
// WAL stopped advancing, and which is not older than a timeline that came from the remote side.
// Invariant: the standby leader replaces its data before the other members do, so that a copy remains.
// Invariant (C4): a site does not discard WAL that it wrote itself until that WAL has been saved.
#include <fmt/format.h>

#include <algorithm>
#include <tuple>

#include "ha/impl.h"

namespace pgdba::ha {

using model::PgConfig;

std::span<const std::string> Core::Impl::remote_urls() const {
  const auto& standby = config().standby_cluster;
  if (!standby || site_superseded()) return {};
  return standby->conn_urls;
}

// Returns true once every server has recently answered or failed.
bool Core::Impl::query_remote_servers(Lsn next) {
  const bool streams = running() && pg().answers->streaming_from == model::kRemotePrimary;
  const Duration interval = streams ? waits::kRemoteCheck : waits::kRemoteSearch;
  bool complete = true;
  for (const std::string& url : remote_urls()) {
    RemoteServers::Query& query = remote.queries[url];
    complete = complete && query.finished_at != BootTime{} && now < query.finished_at + waits::kRemoteAnswerLasts;
    if (query.pending) continue;
    if (now < query.finished_at + interval) {
      wake(query.finished_at + interval);
      continue;
    }
    query.pending = true;
    emit(FetchHistory{model::kRemotePrimary, url, next}, "the role and history of " + url);
  }
  return complete;
}

// The newest primary, or else the most advanced standby. Its `from` is its conn_url.
const UpstreamHistory* Core::Impl::remote_source() const {
  const auto rank = [&](const UpstreamHistory& answer) {
    const bool same_system = !present() || answer.system_id == pg().control->system_id;
    return std::tuple(same_system, !answer.in_recovery, answer.timeline, answer.flush_lsn,
                      answer.from == pg().on_disk.upstream_conn_url);
  };
  const UpstreamHistory* best = nullptr;
  for (const std::string& url : remote_urls()) {
    const auto query = remote.queries.find(url);
    const auto answer = v->remote.find(url);
    if (query == remote.queries.end() || answer == v->remote.end() || !query->second.error.empty()) continue;
    if (now >= answer->second.asked_at + waits::kRemoteAnswerLasts) continue;
    if (best == nullptr || rank(answer->second) > rank(*best)) best = &answer->second;
  }
  return best;
}

std::string Core::Impl::why_no_remote_source() const {
  for (const std::string& url : remote_urls()) {
    const auto query = remote.queries.find(url);
    if (query != remote.queries.end() && !query->second.error.empty()) {
      return fmt::format("could not reach the remote primary of standby_cluster ({}: {})", url, query->second.error);
    }
  }
  return "waiting for a primary among the hosts of standby_cluster";
}

// The end of local WAL without a term; nullopt while it is unknown.
std::optional<model::Position> Core::Impl::end_of_local_wal() const {
  if (stopped()) return pg().wal_end;
  if (!running() || !pg().answers->wal_exhausted) return std::nullopt;
  return model::Position{0, pg().answers->timeline, pg().answers->flush_lsn};
}

// The same, or else the last checkpoint. A restored backup has no other position until it receives WAL.
model::Position Core::Impl::known_local_wal() const {
  return end_of_local_wal().value_or(model::Position{0, pg().control->timeline, pg().control->checkpoint});
}

void Core::Impl::note_end_of_wal() {
  const model::Position end = known_local_wal();
  if (end.timeline == remote.end.timeline && end.lsn == remote.end.lsn) return;
  remote.end = end;
  remote.end_since = now;
}

WalRelation Core::Impl::relation_to(UpstreamHistory source) const {
  if (!rules.c2_remote_marks) source.marks.clear();
  return compare_wal(pg(), known_local_wal(), source);
}

bool Core::Impl::written_here(uint32_t timeline) const {
  const auto record = c().timelines.find(timeline);
  return record != c().timelines.end() && !record->second.value.node.empty() &&
         (term_of(timeline) || !pg().timeline_nonces.contains(timeline));
}

bool Core::Impl::may_be_deposed(const UpstreamHistory& source) const {
  uint32_t timeline = known_local_wal().timeline;
  // Without a known end, the WAL can extend to any timeline that has a history file.
  if (!end_of_local_wal() && !pg().timeline_starts.empty())
    timeline = std::max(timeline, pg().timeline_starts.rbegin()->first);
  return rules.c3_no_older_primary && source.timeline < timeline && !written_here(timeline);
}

// Why the standby leader must keep its diverged data; empty if it may replace it.
std::string Core::Impl::why_keep_diverged_data(const UpstreamHistory& source) const {
  if (source.in_recovery) return "that server is not a primary";
  if (may_be_deposed(source)) {
    return fmt::format(
        "that server is on an older timeline and may have been deposed; to discard the newer data, run: "
        "pgdba cluster reinit {} --force",
        self.name);
  }
  if (has_unsaved_wal()) return "this site wrote that WAL; to save it and continue, run: pgdba cluster demote";
  for (const auto& [name, member] : c().members) {
    if (name != self.name && running() && member.value.state == model::PgState::creating_replica) {
      return fmt::format("waiting until {} has finished cloning", name);
    }
  }
  return {};
}

bool Core::Impl::has_unsaved_wal() const {
  const Lsn written = c().term->value.demoted_at;
  return rules.c4_save_own_wal && config().site.linked && written != Lsn{} && config().site.saved_lsn != written;
}

// True if the remote primary now decides which WAL counts: what it lacks may be discarded (C1, C4).
bool Core::Impl::remote_primary_supersedes_wal() {
  query_remote_servers({});
  const UpstreamHistory* source = remote_source();
  return source != nullptr && !source->in_recovery && source->system_id == pg().control->system_id &&
         !has_unsaved_wal();
}

// For a standby leader, and for a member of a standby cluster in which no member has data.
void Core::Impl::copy_remote_primary(const std::string& why, bool by_clone) {
  observe(100ms);
  query_remote_servers({});
  const UpstreamHistory* source = remote_source();
  const bool archive_only = config().standby_cluster && !site_superseded() && remote_urls().empty();
  if (under_way<Clone>() || under_way<Rewind>()) {
    d.state = fmt::format("{} from the remote primary", under_way<Clone>() ? "cloning" : "rewinding");
    return;
  }
  if (!archive_only && (source == nullptr || (source->in_recovery && remote_urls().size() > 1))) {
    d.state = fmt::format("{}: {}", why, why_no_remote_source());
    return;
  }
  if (source != nullptr && !no_cluster() && c().initialize->value != std::to_string(source->system_id)) {
    d.state =
        fmt::format("{}: {} belongs to a different database system; check standby_cluster.host", why, source->from);
    return;
  }
  d.state = why;
  // A stale view could hide a promotion of this cluster.
  if (!local_ready() || !dcs_ready() || now > c().as_of + b.ttl) return;
  replace_data(why, by_clone, model::kRemotePrimary, source == nullptr ? "" : source->from);
}

// PostgreSQL streams by timeline number, even after the standby leader has replaced the timeline of that number (C2).
bool Core::Impl::on_replaced_timeline() const {
  const uint32_t timeline = known_local_wal().timeline;
  return led_by_standby() && c().timelines.contains(timeline) && pg().timeline_nonces.contains(timeline) &&
         !term_of(timeline);
}

// WAL can arrive before its timeline is marked. If etcd's record has been replaced since, it is unknown which timeline
// that WAL belongs to, so it gets a mark that matches no other (C2).
void Core::Impl::mark_ambiguous_timelines() {
  if (!present() || !local_ready() || !in_standby_term() || !rules.c2_remote_marks) return;
  for (const auto& [timeline, start] : pg().timeline_starts) {
    const auto record = c().timelines.find(timeline);
    if (timeline == 1 || record == c().timelines.end() || pg().timeline_nonces.contains(timeline)) continue;
    const auto& key = record->second;
    if (key.mod == key.create || !key.value.node.empty() || is_derived_mark(key.value.nonce)) continue;
    emit(RecordTimeline{timeline, "ambiguous"}, "two timelines have had this number");
  }
}

// find_divergence() for a member that follows a standby leader. It can be ahead of that leader without having diverged.
Core::Impl::Divergence Core::Impl::divergence_in_standby_cluster(std::string& why) {
  if (!end_of_local_wal()) {
    why = "waiting until PostgreSQL has read all of its own WAL";
    return Divergence::unknown;
  }
  note_end_of_wal();
  const model::Member& member = c().members.at(leader_name()).value;
  UpstreamHistory leader = *v->upstream;
  leader.marks.clear();
  for (const auto& [timeline, record] : c().timelines) leader.marks[timeline] = record.value.nonce;
  // The leader's history can change within a term.
  if (now >= leader.asked_at + waits::kRemoteCheck) ask_history(leader_name(), member, current_term());
  const WalRelation to_leader = relation_to(leader);
  if (to_leader == WalRelation::ancestor || to_leader == WalRelation::ahead) return Divergence::none;

  why = fmt::format("local timeline {} has diverged from the standby leader", remote.end.timeline);
  if (to_leader == WalRelation::collision && !configured(standby_config(PgConfig::Upstream::none), why)) {
    return Divergence::unknown;
  }
  query_remote_servers({});
  const UpstreamHistory* source = remote_source();
  if (source == nullptr || source->in_recovery || source->asked_at <= remote.end_since) {
    why += fmt::format(": {}; to clone the leader instead, run: pgdba cluster reinit {}", why_no_remote_source(),
                       self.name);
    return Divergence::unknown;
  }
  const WalRelation to_remote = relation_to(*source);
  const bool leader_follows = member.replication_state == "streaming" && leader.timeline == source->timeline;
  if (leader_follows && !may_be_deposed(*source)) {
    if (to_remote == WalRelation::diverged) return Divergence::rewind;
    if (to_remote == WalRelation::collision) return Divergence::clone;
  }
  why +=
      ": waiting until it follows the newest remote primary; to clone it now, run: pgdba cluster reinit " + self.name;
  return Divergence::unknown;
}

}  // namespace pgdba::ha
