#include "ha/primary/primary.h"

#include <algorithm>
#include <string>

#include "ha/lock/leader_lock.h"
#include "ha/primary/cluster_keys.h"
#include "ha/primary/tenure.h"
#include "ha/replica/missing_wal.h"
#include "ha/replica/topology.h"
#include "ha/slots/slot_keeper.h"
#include "ha/slots/standby_slots.h"
#include "ha/step/postgres.h"
#include "ha/sync/standby_streams.h"
#include "ha/sync/sync.h"
#include "ha/sync/sync_keeper.h"
#include "ha/waits.h"

namespace pgdba::ha {

using model::PgConfig;

void Primary::completed(const Finished& finished) {
  starts_.completed(finished);
}

void Primary::lead(Step& step) {
  slots_.warn(step);
  missing_wal_.warn(step);
  sync_.warn(step);
  if (std::string obstacle = failover_obstacle(step.keys(), step.sync_wanted()); !obstacle.empty())
    step.report("no_failover_candidate", std::move(obstacle));
  if (step.term_is_ours() && step.newest_term() > step.current_term()) step.report("etcd_lost_term");
  if (!step.pg().loaded) return step.observe(50ms);
  if (tenure_.note_postmaster(step)) sync_.note_restarted_primary();
  tenure_.set_crashed(false);
  apply_config(step);
  housekeep(step);
}

void Primary::release_commits(Step& step) {
  if (sync_.commits_may_be_held(step)) lead(step);
}

void Primary::apply_config(Step& step) {
  const PgConfig& loaded = *step.pg().loaded;
  PgConfig want = step.pg().on_disk;
  // The files may have been edited or misread. A reload with an empty list releases every waiting commit, so only names
  // that the current keys allow are put in force (Y1).
  if (step.sync_wanted() && want.sync_names != loaded.sync_names) {
    if (!step.dcs_ready()) return step.observe(20ms);
    if (!(step.sync_active() && sync_invariant(step.sync(), want.sync_names))) want.sync_names = loaded.sync_names;
  }
  want.upstream = PgConfig::Upstream::none;
  want.upstream_member.clear();
  want.upstream_conn_url.clear();
  want.freeze_nonce.clear();
  want.awaits_timeline = false;
  want.term = step.newest_term();

  const bool ready = step.local_ready();
  const bool names_as_on_disk = want.sync_names == step.pg().on_disk.sync_names;
  sync_.adjust(step, want.sync_names);
  const bool names_change = names_as_on_disk && want.sync_names != step.pg().on_disk.sync_names;
  decide_admission(step, ready, want);
  // A server that was started outside pgdba gets it with its next restart.
  const bool has_consumers = !want.gate_closed && !step.pg().newcomer.started_elsewhere;
  want.standby_slots = has_consumers ? synchronized_standby_slots(step.answers(), want.sync_names, step.config()) : "";
  if (has_config(step, want)) return;
  step.observe(20ms);
  if (!ready) return;
  if (names_change) sync_.note_new_names(loaded.sync_names, want.sync_names);
  const bool slots_change = step.admits_clients() && want.standby_slots != loaded.standby_slots;
  step.emit(ApplyConfig{want}, names_change       ? "synchronous_standby_names"
                               : want.gate_closed ? "leader"
                               : slots_change     ? "synchronized_standby_slots"
                                                  : "ready for clients");
  if (names_change) step.emit(WriteWal{}, "confirming the new synchronous_standby_names");
}

// This agent's own decisions count before what the files show.
void Primary::decide_admission(Step& step, bool ready, PgConfig& want) {
  const bool safe = (sync_.wal_is_replicated(step, want.sync_names) || !step.rules.g4_gate) &&
                    step.view.site == SiteStanding::current && !step.under_way<KeepRecord>();  // D5
  const std::optional<std::string> starts = starts_.maintain(step);
  if (step.admits_clients() && step.pg().loaded->term == step.newest_term())
    want.gate_closed = false;  // by a previous agent
  want.gate_closed = (want.gate_closed || current_.blocks_clients) && !(safe && starts) &&
                     current_.admitted_under != step.pg().incarnation;
  want.starts = want.gate_closed ? "" : starts.value_or("");
  if (want.gate_closed) return step.observe(10ms);
  if (!ready) return;
  current_.admitted_under = step.pg().incarnation;
  current_.blocks_clients = false;
}

void Primary::housekeep(Step& step) {
  if (step.local_ready() && tenure_.users_missing(step)) {
    step.emit(CreateUsers{}, "the cluster was just created");
  } else if (step.local_ready() && !slots_.maintain(step, true) && step.admits_clients() &&
             !step.answers().pooler_auth_present &&
             step.now >=
                 std::max(lock_.held_since() + waits::kClientsReturn, current_.pooler_auth_at + waits::kRetryLater)) {
    current_.pooler_auth_at = step.now;  // it can fail permanently, and would then fill the logs
    step.emit(EnsurePoolerAuth{}, "the pooler's role or function is missing or incorrect");
  }
  // A checkpoint would compete for the disk while clients wait.
  const bool serves = step.admits_clients() || step.now >= lock_.held_since() + waits::kGateOpens;
  if (serves) tenure_.checkpoint_after_promotion(step);
  if (step.local_ready()) cluster_keys_.write_history_files(step);
  if (step.local_ready()) end_duplicate_walsender(step);
  if (step.pg().novote && step.admits_clients() && step.local_ready())
    step.emit(ClearNovote{}, "this member is the leader, so its data is authoritative");
  cluster_keys_.maintain(step, serves);
}

}  // namespace pgdba::ha
