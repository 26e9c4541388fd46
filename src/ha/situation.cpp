#include "ha/situation.h"

namespace pgdba::ha {

std::string_view name_of(Situation situation) {
  switch (situation) {
    case Situation::waits_for_etcd: return "waits_for_etcd";
    case Situation::demotes: return "demotes";
    case Situation::reacquires_key: return "reacquires_key";
    case Situation::bootstrap_failed: return "bootstrap_failed";
    case Situation::paused: return "paused";
    case Situation::leaves_newcomer: return "leaves_newcomer";
    case Situation::shuts_down: return "shuts_down";
    case Situation::readopts_by_name: return "readopts_by_name";
    case Situation::standby_cluster: return "standby_cluster";
    case Situation::standby_leader: return "standby_leader";
    case Situation::demotes_cluster: return "demotes_cluster";
    case Situation::serves_reads: return "serves_reads";
    case Situation::leaves_freeze: return "leaves_freeze";
    case Situation::wrote_keys_only: return "wrote_keys_only";
    case Situation::cannot_serve: return "cannot_serve";
    case Situation::hands_over: return "hands_over";
    case Situation::crashed: return "crashed";
    case Situation::restarts: return "restarts";
    case Situation::leads: return "leads";
    case Situation::refuses_agent: return "refuses_agent";
    case Situation::starts: return "starts";
    case Situation::becomes_primary: return "becomes_primary";
    case Situation::superseded: return "superseded";
    case Situation::lost_key: return "lost_key";
    case Situation::has_just_taken: return "has_just_taken";
    case Situation::ordered_to_lead: return "ordered_to_lead";
    case Situation::frozen: return "frozen";
    case Situation::keeps_writes: return "keeps_writes";
    case Situation::etcd_replaced: return "etcd_replaced";
    case Situation::no_leader: return "no_leader";
    case Situation::returns: return "returns";
    case Situation::follows: return "follows";
  }
  return {};
}

std::string_view sentence_of(Situation situation) {
  struct Row {
    Situation situation;
    std::string_view sentence;
  };
  using S = Situation;
  static constexpr Row kSentences[] = {
      {S::bootstrap_failed, "the bootstrap failed and was abandoned"},
      {S::paused, "PAUSE: no action."},
      {S::leaves_newcomer, "the agent is shutting down; PostgreSQL keeps running"},
      {S::shuts_down, "shutting down"},
      {S::readopts_by_name, "the leader lock names this member"},
      {S::serves_reads, "etcd is unreachable: serving reads only"},
      {S::leaves_freeze, "took the leader lock"},
      {S::wrote_keys_only, "the etcd keys are restored, but local WAL may be incomplete: releasing the leader lock"},
      {S::cannot_serve, "this member cannot serve as the primary: releasing the leader lock"},
      {S::standby_leader, "no action. I am ({0}), the standby leader with the lock"},
      {S::hands_over, "stopped for a switchover"},
      {S::crashed, "PostgreSQL exited unexpectedly"},
      {S::demotes_cluster, "demoting to a standby cluster"},
      {S::restarts, "starting as a primary"},
      {S::leads, "no action. I am ({0}), the leader with the lock"},
      {S::refuses_agent, "PostgreSQL refuses the agent; it remains the primary"},
      {S::starts, "starting as a primary"},
      {S::becomes_primary, "becoming the primary"},
      {S::superseded, "another member owns the leader lock"},
      {S::lost_key, "the leader key was deleted or overwritten"},
      {S::has_just_taken, "took the leader lock"},
      {S::ordered_to_lead, "forced to become the leader with the local data"},
      {S::frozen, "election in progress: this member does not acknowledge writes"},
      {S::keeps_writes, "this member has writes that the leader lacks"},
      {S::etcd_replaced, "etcd was wiped or restored: waiting for the last leader to recreate the cluster's keys"},
      {S::standby_cluster, "the standby cluster has no leader"},
      {S::no_leader, "no leader"},
      {S::returns, "this member last held the leader lock: trying to reacquire it"},
      {S::follows, "no action. I am ({0}), a secondary, and following a leader ({1})"},
  };
  for (const Row& row : kSentences) {
    if (row.situation == situation) return row.sentence;
  }
  return {};
}

}  // namespace pgdba::ha
