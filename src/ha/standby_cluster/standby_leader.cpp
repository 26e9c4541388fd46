#include "ha/standby_cluster/standby_leader.h"

#include <string>

#include "ha/election/failover_request.h"
#include "ha/member/local_server.h"
#include "ha/member/requests.h"
#include "ha/primary/cluster_keys.h"
#include "ha/slots/slot_keeper.h"
#include "ha/standby_cluster/cluster_promotion.h"
#include "ha/standby_cluster/remote_follower.h"
#include "ha/standby_cluster/remote_primary.h"
#include "ha/standby_cluster/standby_term.h"
#include "ha/step/postgres.h"
#include "ha/step/timelines.h"
#include "ha/waits.h"

namespace pgdba::ha {

using model::DataDir;
using model::PgState;

void StandbyLeader::lead(Step& step) {
  if (server_.may_write() && !step.stopped() && step.rules.c9_stop_promoted_leader) {
    step.say("stopping a PostgreSQL server that was promoted outside pgdba");
    return stop_now(step, step.state());
  }
  if (step.copying()) {
    follower_.note_copy_begun();
    if (!step.of_remote_primary())
      return standby_term_.resign(step, "this member cannot be promoted while its data is being replaced");
    return remote_.copy(step, {}, true);
  }
  if (!step.present()) {
    if (!step.local_ready()) return;
    step.say("the standby leader has no usable data");
    if (step.unreadable() || !step.of_remote_primary() || step.pg().data == DataDir::empty)
      return standby_term_.resign(step, step.state());
    return remote_.copy(step, step.pg().unusable_why, true);
  }
  if (step.local_ready() && own_position(step) && lacks_demoted_wal(step))
    return standby_term_.resign(step, "the end of local WAL was lost");
  if (has_unsaved_wal(step) || step.site_superseded() || !step.of_remote_primary())
    requests_.refuse_reinitialization_of_leader(step);
  if (requests_.reinitialization()) return remote_.copy(step, "reinitialize requested", true);
  if (requests_.stop_standby_for_restart(step)) return;
  if (request_.is_due(step)) return switch_over(step);
  if (server_.restart_outgrown(step) || LocalServer::restart_for_archive(step)) return;
  if (!step.of_remote_primary()) return promotion_.proceed(step);
  promotion_.cancel();
  if (!follower_.replicate(step)) return;
  if (step.pg().novote && own_position(step))
    return void(step.emit(ClearNovote{}, "this member is the standby leader"));
  if (!slots_.maintain(step, true)) cluster_keys_.write_history_files(step);
  cluster_keys_.maintain(step, false);
}

bool StandbyLeader::has_caught_up(Step& step, const std::string& name) const {
  step.probe(name, 100ms);
  const Peer* peer = step.peer(name);
  return peer != nullptr && peer->reported_lsn &&
         lag_bytes(catch_up_.target, *peer->reported_lsn) <= step.config().maximum_lag_on_failover;
}

void StandbyLeader::switch_over(Step& step) {
  const auto& request = *step.keys().failover;
  const std::string& wanted = request.value.candidate;
  const auto& source = step.config().standby_cluster;
  const bool has_archive = source && source->recovery.contains("restore_command");
  const bool checks_lag = step.running() && !has_archive && !request.value.leader.empty();
  if (checks_lag && catch_up_.request != request.mod)
    catch_up_ = {request.mod, step.answers().flush_lsn, step.now + waits::kCandidateCatchesUp};
  std::string lagging;
  for (const auto& [name, member] : step.keys().members) {
    if (!wanted.empty() && name != wanted) continue;
    if (!step.may_take_over(name, member.value) || member.value.state != PgState::running) continue;
    if (!checks_lag || has_caught_up(step, name)) return standby_term_.resign(step, "switchover requested");
    lagging = name;
  }
  if (lagging.empty())
    return refuse_failover_request(step, wanted, "no running candidate can become the standby leader");
  step.say("switchover requested: waiting for {} to catch up", lagging);
  if (!step.waits_until(catch_up_.deadline))
    refuse_failover_request(step, wanted, lagging + " is behind the standby leader: try again when it has caught up");
}

}  // namespace pgdba::ha
