#include "ha/election/leader_watch.h"

#include <fmt/format.h>

#include <algorithm>

#include "ha/election/voter.h"
#include "ha/etcd/etcd_tracker.h"
#include "ha/lock/leader_lock.h"
#include "ha/replica/wal_source.h"
#include "ha/step/keys.h"

namespace pgdba::ha {

using model::Key;
using model::KeyKind;

bool leader_is_suspected(const Step& step) {
  if (!step.keys().leader || !step.keys().term || !step.keys().sync) return false;
  int count = 0;
  for (const auto& [name, key] : step.keys().suspects) {
    if (key.value.term != step.current_term() || key.value.leader != step.leader_name()) continue;
    if (name == step.leader_name()) return true;
    if (step.sync().standbys.contains(name)) ++count;
  }
  return count >= (step.rules.w12_suspect_before_freeze ? step.sync().quorum + 1 : 1);
}

void LeaderWatch::completed(const Finished& finished) {
  if (finished.is<ProbeLink>() && finished.succeeded()) grantor_.link().connected(finished.done.answered_at);
  if (finished.is<PingLeader>() && finished.succeeded()) grantor_.leader_responded(finished.done.answered_at);
}

void LeaderWatch::observe(const Step& step, bool primary_crashed) {
  grantor_.follow(step.keys(), etcd_.longest_ttl(step), step.now);
  const auto& key = step.keys().term;
  if (step.now < leads_until_ && key && key->value.leader != step.self.name && key->value.cause == "failover")
    unreached_successor_ = key->value.term;
  leads_until_ = lock_.is_owner(step) && !primary_crashed ? lock_.deadline().value_or(BootTime{}) : BootTime{};
}

void LeaderWatch::prepare_grants(const Step& step, std::optional<model::Term> frozen_in) {
  if (!step.keys().term || etcd_.doubted(step) || !step.sync_wanted()) return grantor_.grant_from(std::nullopt);
  model::Term oldest = step.newest_term();
  if (step.rules.q3_no_grant_after_vote) {
    if (frozen_in) oldest = std::max(oldest, *frozen_in + 1);
    if (const auto& record = step.view.freeze_record) oldest = std::max(oldest, record->term + 1);
    if (const auto* mine = active_promise(step, step.self.name)) oldest = std::max(oldest, mine->value.term + 1);
  }
  grantor_.grant_from(oldest);
}

bool LeaderWatch::grant(const model::Heartbeat& heartbeat, BootTime now) {
  if (unreached_successor_ == heartbeat.term) unreached_successor_.reset();
  return grantor_.receive(heartbeat, now);
}

void LeaderWatch::probe_leader(Step& step) {
  step.observe(100ms);
  if (const Peer* peer = step.peer(step.leader_name()); peer != nullptr && peer->answered_at > probes_.last_answered) {
    probes_.last_answered = peer->answered_at;
    const bool accepted = peer->pg_port == Peer::Port::accepted || peer->api_port == Peer::Port::accepted;
    if (accepted && peer->asked_at >= probes_.term_seen_at) unreached_successor_.reset();
    const bool refused = peer->pg_port == Peer::Port::refused && peer->api_port == Peer::Port::refused;
    const bool unreachable = peer->pg_port == Peer::Port::unreachable && peer->api_port == Peer::Port::unreachable;
    if (!refused && !unreachable) {
      probes_.failed = 0;
    } else if (probes_.failed == 0 || peer->asked_at >= probes_.last_failed + step.budgets.suspect_gap) {
      ++probes_.failed;
      probes_.refused = refused;
      probes_.last_failed = peer->asked_at;
      probes_.evidence = refused ? "replication disconnected; PostgreSQL and the REST API refuse connections"
                                 : "replication disconnected; the address is unreachable";
    }
  }
  step.probe(step.leader_name(), step.budgets.suspect_gap);
}

// The leader's heartbeats arrive, but connections to its PostgreSQL fail.
bool LeaderWatch::leader_is_cut_off(Step& step) {
  const model::Member* leader = step.member(step.leader_name());
  if (leader == nullptr) return false;
  LeaderLink& link = grantor_.link();
  const LeaderLink::Check check = link.check(step.pg().answers ? step.answers().flush_lsn : Lsn{}, step.now);
  step.wake(check.next);
  if (check.overdue) step.observe(250ms);
  if (check.probe) step.emit(ProbeLink{step.leader_name(), leader->conn_url, link.timeout()}, "replica lease");
  return grantor_.timeout() > Duration{} && link.demands_election(step.now);
}

bool LeaderWatch::leader_is_silent(Step& step) {
  if (grantor_.timeout() == Duration{}) return false;
  const Grantor::Watch result = grantor_.watch(step.now);
  step.wake(result.next);
  if (const model::Member* leader = step.member(step.leader_name()); result.ping && leader != nullptr) {
    step.emit(PingLeader{step.leader_name(), leader->conn_url, leader->api_url, grantor_.timeout()},
              "a heartbeat is overdue");
  }
  return result.silent;
}

bool LeaderWatch::abstains(const Step& step) const {
  if (probes_.streamed) return false;
  if (probes_.follows_rapid_failovers && step.now < probes_.term_seen_at + 3 * step.budgets.ttl) return true;
  // With a larger quorum, the former leader's abstention would overrule the other voters.
  const bool decides_alone = step.keys().sync && step.sync().quorum == 0;
  if (!decides_alone || unreached_successor_ != probes_.term) return false;
  return std::ranges::none_of(step.keys().suspects, [&](const auto& entry) {
    return entry.first != step.self.name && entry.second.value.term == probes_.term;
  });
}

void LeaderWatch::watch(Step& step, bool uses_relay) {
  const std::string leader = step.leader_name();
  const model::Term term = step.current_term();
  if (probes_.term != term) {
    probes_ = {};
    probes_.term = term;
    probes_.term_seen_at = step.now;
    probes_.follows_rapid_failovers = grantor_.recent_failovers() >= kRapidFailovers;
  }
  if (step.streams_from(leader)) probes_.streamed = true;
  if (step.streams_from(leader) || leader.empty() || uses_relay || follows_archive(step)) {
    probes_.failed = 0;
  } else if (step.present()) {
    probe_leader(step);
  }
  // Evidence that accumulated meanwhile would cause a failover when the link is repaired.
  if (abstains(step)) probes_.failed = 0;
  const bool cut_off = leader_is_cut_off(step) && !abstains(step);
  const bool silent = !abstains(step) && leader_is_silent(step);
  if (!step.dcs_ready()) return;
  if (silent && probes_.failed < 2)
    probes_.evidence = "neither its agent nor PostgreSQL responded within failure_timeout";
  if (cut_off) probes_.evidence = "its agent sends heartbeats, but connections to PostgreSQL fail";
  const bool suspects = probes_.failed >= 2 || silent || cut_off;
  const Key key{KeyKind::suspect, step.self.name};
  const auto mine = step.keys().suspects.find(step.self.name);
  if (suspects && (mine == step.keys().suspects.end() || mine->second.value.term != term)) {
    step.emit(Txn{{unchanged(KeyKind::leader, step.keys().leader)},
                  {Write{key, model::Suspicion{term, leader, probes_.evidence}, lock_.id()}},
                  {}},
              fmt::format("{} of term {}: {}", leader, term, probes_.evidence));
  } else if (!suspects && mine != step.keys().suspects.end()) {
    step.emit(Txn{{}, {}, {key}}, "the leader is no longer suspected");
  }
}

bool LeaderWatch::bound_by_grant(Step& step) const {
  if (grantor_.timeout() == Duration{}) return false;
  const bool refuses = probes_.term == step.current_term() && probes_.failed >= 2 && probes_.refused;
  const bool exited = grantor_.released() && step.keys().suspects.contains(step.leader_name());
  return !(refuses && step.keys().leader) && !exited && step.waits_until(grantor_.votes_from());
}

}  // namespace pgdba::ha
